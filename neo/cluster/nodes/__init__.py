"""The contract of a node, and how nodes find and trust each other."""
