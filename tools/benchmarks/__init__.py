"""The workloads and peers of tools/bench."""
