"""Copying all that another cluster commits (docs/design/standby.md)."""
