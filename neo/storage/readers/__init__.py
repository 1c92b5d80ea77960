"""Readers: processes of a storage that serve snapshot reads (docs/design/reads.md)."""
