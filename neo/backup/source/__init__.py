"""Reading a cluster."""
