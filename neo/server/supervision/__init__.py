"""The main process of a server, and its children.  Start at supervisor.py."""
