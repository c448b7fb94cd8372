"""Tests the guard's screens and reports."""
