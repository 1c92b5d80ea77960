"""Restoring in place of a cluster's data (docs/design/restores.md, "In place")."""
