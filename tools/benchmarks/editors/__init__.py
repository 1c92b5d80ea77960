"""`tools/bench --editors`: many editors on several Zopes, whose requests conflict."""
