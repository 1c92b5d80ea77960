"""`tools/bench --restores`: how long a restore stops a site, beside pg_restore."""
