"""What SQLite and MySQL share."""
