"""The commands of neoctl that use a bucket."""
