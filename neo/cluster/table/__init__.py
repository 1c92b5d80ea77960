"""The partition table and every value that it carries."""
