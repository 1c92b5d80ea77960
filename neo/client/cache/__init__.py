"""The cache of revisions, in memory and on disk, and how it is kept current."""
