"""`neoctl restore` beside a server, onto its present files or new ones.  Start at restore.py."""
