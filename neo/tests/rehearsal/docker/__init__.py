"""Debian's Docker engine and its Swarm, on the lab's machines."""
