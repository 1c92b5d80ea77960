"""Driving a client from an application's threads."""
