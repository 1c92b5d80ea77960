"""The notes that a primary leaves with the storages for its successors."""
