"""The standby: asynchronous replication of another cluster (docs/design/standby.md)."""
