"""`--restore` in all its forms."""
