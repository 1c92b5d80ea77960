"""The work of `neoctl restore --in-place` (docs/design/setup.md, "Restoring in place")."""
