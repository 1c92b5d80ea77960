"""Reads of many records or transactions: histories, iterators and sizes."""
