"""TLS and shared secrets."""
