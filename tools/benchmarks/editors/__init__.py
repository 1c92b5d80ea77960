"""The benchmarks of many editors on several Zopes, whose requests conflict."""
