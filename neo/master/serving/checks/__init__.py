"""The steps of consistency checks, for `neoctl check` and for `check-every`."""
