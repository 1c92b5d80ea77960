"""Where the files of a backup lie.  Nothing here knows their format."""
