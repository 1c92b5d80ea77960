"""A neoserver that is a staging copy of a backup (docs/design/server.md, "A staging copy")."""
