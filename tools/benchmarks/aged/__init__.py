"""Benchmarks on a database with a history: `tools/bench --growth`."""
