"""A NEO cluster, as a source and as a target."""
