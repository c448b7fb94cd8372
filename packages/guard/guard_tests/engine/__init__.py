"""Tests the ``rolling`` engine's configuration."""
