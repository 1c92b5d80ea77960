"""Reads a cluster for `neoctl log` and `neoctl inspect`, without the application's code."""
