"""Commits, undo and imports."""
