"""The rows of `tools/bench --scaling` for a site's content: blobs, real Plone, and its backups."""
