"""A pack that copies the surviving rows into a new file (docs/design/rewriting.md)."""
