"""Copying a history: the layer that backups, standbys and migrations share."""
