"""The state of a cluster for neoctl, alerts and metrics."""
