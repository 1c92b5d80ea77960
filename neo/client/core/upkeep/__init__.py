"""What restores, garbage collection and `neoctl top` ask of the storages."""
