"""The part `swarm`: three servers under Docker Swarm, as docs/containers.md describes them."""
