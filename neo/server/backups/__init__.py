"""The continuous backup, who may write it, and whether applications may connect.  Start at
right_to_write.py."""
