"""Private database and S3 servers, for tests and benchmarks."""
