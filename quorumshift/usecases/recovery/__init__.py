"""Restores a cluster that has lost its quorum or its data."""
