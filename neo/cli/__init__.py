"""What all programs share to talk to their user: the guard, progress, tables, ids and times."""
