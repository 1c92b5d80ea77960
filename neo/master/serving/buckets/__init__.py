"""Where blobs go, and when they are deleted."""
