"""The backup directory and its file format."""
