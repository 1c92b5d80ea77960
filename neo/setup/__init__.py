"""`neoctl init`, `install`, `deploy` and `uninstall` (docs/design/setup.md)."""
