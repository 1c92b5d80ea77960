"""Packs, pruning, truncation, and what holds them back."""
