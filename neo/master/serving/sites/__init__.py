"""Standby, takeover and switchover."""
