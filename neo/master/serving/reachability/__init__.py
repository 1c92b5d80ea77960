"""Nodes that run but cannot be reached."""
