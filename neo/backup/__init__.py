"""Backups in a directory, and the way back: what neobackup does (docs/design/backups.md)."""
