"""How a term starts: from the state of the storages to a running cluster."""
