"""neoserver: the nodes and the backup of one site, in one directory (docs/design/server.md)."""
