"""Collects the planners that have one planted bug each. The model check must find them all."""

from __future__ import annotations

from tests.domain.handover.model import (
    planted_beliefs,
    planted_in_worlds,
    planted_powers,
    planted_rules,
    planted_steps,
)
from tests.domain.handover.model.planting import BUGS, LIMITED, WORLDS

__all__ = [
    "BUGS",
    "LIMITED",
    "WORLDS",
    "planted_beliefs",
    "planted_in_worlds",
    "planted_powers",
    "planted_rules",
    "planted_steps",
]
