"""Keeps a cluster healthy between deployments."""
