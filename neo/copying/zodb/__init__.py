"""Any ZODB storage that a URI names, and what all sources with an iterator share."""
