"""The worker that collects garbage for `collect-every`, and blob chunks for `keep-history`."""
