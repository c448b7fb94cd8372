"""Rehearses the engine ``rolling``: its two shapes, who deploys them, and its faults."""
