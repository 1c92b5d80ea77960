"""Rounds of deletion in a bucket, its owner, and pins."""
