"""`neoctl init`: what runs where, and what each bundle contains."""
