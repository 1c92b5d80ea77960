"""The defaults of `neoctl init`."""
CLUSTER, OUT, DATA = 'main', 'neo-cluster', '/var/lib/neo'
UNTIL_STOPPED = '--wait=inf'    # what a restore in place does by default on a terminal
