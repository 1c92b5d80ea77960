"""Which storages get which partitions: pure functions from one table to the next."""
