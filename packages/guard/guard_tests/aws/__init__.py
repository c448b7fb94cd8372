"""Tests the guard's AWS adapters."""
