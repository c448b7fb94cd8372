"""Runs the buildspec with a real builder and a real registry."""
