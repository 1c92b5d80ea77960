"""Changes of the table that an operator or a restore asks for."""
