"""Collects the planners that have one planted bug each. The model check must find them all."""

from tests.domain.handover.model import (
    planted_fault_handling_bugs,
    planted_observation_bugs,
    planted_rules,
    planted_scenario_bugs,
    planted_steps,
)
from tests.domain.handover.model.planting import BUGS, LIMITED, WORLDS

__all__ = [
    "BUGS",
    "LIMITED",
    "WORLDS",
    "planted_fault_handling_bugs",
    "planted_observation_bugs",
    "planted_rules",
    "planted_scenario_bugs",
    "planted_steps",
]
