"""Sockets and host names."""
