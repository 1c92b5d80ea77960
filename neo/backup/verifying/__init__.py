"""`--check` and `--list`."""
