"""Appending new transactions."""
