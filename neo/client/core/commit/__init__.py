"""The client's part in a commit, from begin to finish, and its retries after failures."""
