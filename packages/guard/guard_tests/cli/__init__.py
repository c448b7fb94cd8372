"""Tests the commands against a guarded cluster."""
