"""What a database can be copied from: one file for each kind."""
