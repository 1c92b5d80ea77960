"""The programs, and the helpers that only they use."""
