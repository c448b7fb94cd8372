"""Tests of the guard's decisions."""
