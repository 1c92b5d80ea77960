"""`neoctl install` and `uninstall`: the work on one machine."""
