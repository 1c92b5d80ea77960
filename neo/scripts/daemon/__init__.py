"""What the daemons do outside their nodes: start, checks, metrics and alerts."""
