"""How a storage replicates, verifies, repairs and removes its copies of partitions."""
