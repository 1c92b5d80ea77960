"""The defaults of `neoctl init`."""
CLUSTER, OUT, DATA = 'main', 'neo-cluster', '/var/lib/neo'
