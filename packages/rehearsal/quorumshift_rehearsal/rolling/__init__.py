"""Rehearses the ``rolling`` engine: its service layouts, ways of deploying, and faults."""
