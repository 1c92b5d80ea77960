"""The client's reads: loads, scans, failover between copies, read-ahead and the cache."""
