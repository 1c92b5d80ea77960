"""Programs that installed service files name.  They keep their paths in every release."""
