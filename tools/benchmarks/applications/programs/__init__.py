"""The applications, which run in processes of their own.

They must not import `benchmarks.peers`: it would make them import `neo` from this checkout, and not
from the measured tree.
"""
