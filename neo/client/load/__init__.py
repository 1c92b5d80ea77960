"""Loads of objects, from `loadBefore` to the answer."""
