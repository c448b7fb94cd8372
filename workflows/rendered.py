"""Reads the rendered state machines from the golden files, without the Step Functions SDK, which
takes five seconds to import."""

import json
from pathlib import Path
from typing import Any

from quorumshift import registry

GOLDEN = Path(__file__).parent / "golden"
NAMES = ("deploy", "handover")
VARIANTS = ("guard", "repair")
"""What a guard deploys under these names."""


def machine(name: str) -> dict[str, Any]:
    """Load a rendered state machine, which has a ``${State}`` placeholder for each function's ARN.

    ``name`` is one of :data:`NAMES` or :data:`VARIANTS`.
    """
    folder = registry.guard_module("workflows").GOLDEN if name in VARIANTS else GOLDEN
    return dict(json.loads((folder / f"{name}.asl.json").read_text(encoding="utf-8")))
