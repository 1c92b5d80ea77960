"""The one procedure of `neomigrate` and `neobackup --restore` (docs/design/migration.md)."""
