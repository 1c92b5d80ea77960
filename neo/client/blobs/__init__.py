"""Blobs: files in the application, chunks in the cluster."""
