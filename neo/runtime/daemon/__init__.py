"""The loop of a server."""
