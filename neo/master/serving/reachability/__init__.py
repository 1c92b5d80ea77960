"""Nodes that run but are slow, or cannot be reached."""
