"""`neoctl deploy`: installs the bundles on all machines, over SSH."""
