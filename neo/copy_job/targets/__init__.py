"""What a database can be copied into: one file for each kind."""
