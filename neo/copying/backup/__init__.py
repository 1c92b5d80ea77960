"""A backup as a source: `neobackup --restore` in all its forms."""
