"""Which of several masters is the primary, and what the others do meanwhile."""
