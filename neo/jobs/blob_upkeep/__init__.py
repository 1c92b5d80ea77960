"""What the commands of neoctl do in buckets: checking, moving, probing, and listing pins."""
