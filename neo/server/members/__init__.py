"""A server as one of several: what the members know of each other.  Start at membership.py."""
