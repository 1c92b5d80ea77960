"""Ids, and the end of a transaction."""
