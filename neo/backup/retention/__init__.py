"""`--keep`: what expires, and how files are merged and removed."""
