"""`neoctl blobs check` and `neoctl blobs move`."""
