"""Runs the real commands against the simulated clusters of ``tests/crash``, in virtual time."""
