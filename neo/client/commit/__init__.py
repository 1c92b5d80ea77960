"""Commits and undos, from `tpc_begin` to the packets."""
