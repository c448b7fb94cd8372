"""Formats status, plans and deployment history for the terminal, JSON, HTML and GitHub jobs."""
