"""The node that asks an admin node one question."""
