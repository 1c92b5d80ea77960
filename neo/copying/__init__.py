"""Copying a database: `neomigrate` and `neobackup --restore`.  Start at job.py."""
