"""Tests the guard's state machines."""
