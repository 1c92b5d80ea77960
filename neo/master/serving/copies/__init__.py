"""Making and removing copies."""
