"""A storage's part in a commit: locks, conflicts, votes and the durable step."""
