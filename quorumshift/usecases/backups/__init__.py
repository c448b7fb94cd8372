"""Saves snapshots, and tests that they can be restored."""
