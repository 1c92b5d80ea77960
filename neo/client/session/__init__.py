"""The running core: its connections, invalidations and saved cache."""
