"""`tools/bench --costs`: what a neoserver takes when it is idle, and for a restore."""
