"""The algorithms of a copy.  They know sources and targets only by their contract."""
