"""What backups, standbys and neomigrate need of a client."""
