"""The processes that run the readers of a storage (docs/design/reads.md)."""
