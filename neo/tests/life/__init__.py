"""A site's whole life, in random order, compared with a model: see life.py."""
