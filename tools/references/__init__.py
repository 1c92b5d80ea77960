"""The generators behind `tools/reference`.  `pages()` maps paths from the root to their text."""
