"""Observes the nodes, locks the voters, and moves the votes."""
