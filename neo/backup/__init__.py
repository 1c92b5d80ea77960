"""Backups in a folder, and the way back: what neobackup does (docs/design/backups.md)."""
