"""Tests installing, updating and removing a guard."""
