"""neoserver."""
