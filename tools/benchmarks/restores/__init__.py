"""The benchmark of how long a restore stops a site, beside pg_restore."""
