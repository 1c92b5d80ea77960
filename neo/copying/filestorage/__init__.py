"""The file of a FileStorage, as a source and as a target."""
