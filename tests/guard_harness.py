"""Gives a test that runs in both modes the guard's half of its harness."""

from importlib import import_module
from typing import Any


def import_guard_harness(module: str) -> Any:
    """Import a module of ``guard_tests``.

    Call this only once the guard's mode has been chosen, so that the pipeline's tests still run if
    ``packages/guard`` is deleted.
    """
    return import_module(f"guard_tests.{module}")
