"""Reading and writing whole transactions: what backups, standbys and copies have in common."""
