"""Transfers to and from an S3 bucket, for blobs and for backups.  Start at prefix.py."""
