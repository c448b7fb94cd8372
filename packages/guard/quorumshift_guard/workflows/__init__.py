"""The guard's state machines: ``rolling.py`` defines them, and ``make golden`` renders them."""

from pathlib import Path

GOLDEN = Path(__file__).parent / "golden"
