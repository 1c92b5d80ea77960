"""Maintenance jobs that only the programs of NEO run."""
