"""Copying all that another cluster commits (docs/design/following.md)."""
