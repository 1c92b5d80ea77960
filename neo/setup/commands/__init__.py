"""The commands of neoctl that write bundles, and set machines up from them."""
