"""Writing transactions that exist elsewhere, with their tids."""
