"""Other storages: which one to copy from, which answers to accept, and how fast to serve them."""
