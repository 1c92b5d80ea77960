"""Loads, history and iterators."""
