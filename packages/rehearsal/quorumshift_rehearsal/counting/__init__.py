"""Counts failures and lost writes, for both the load generator and the players."""
