"""What a schedule of several faults does not compute again. Single faults take no shortcut, and
``test_matrix.py`` holds that a run with them equals the run without."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import is_dataclass
from typing import Any

from quorumshift.domain import serialization
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.handover.path import PlannerInput, Rows, find_path
from quorumshift.domain.handover.steps import LockCover

_MOST_PATHS = 20_000
_paths: dict[Hashable, Rows | None] = {}


def _known_path(situation: PlannerInput, cover: LockCover) -> Rows | None:
    """``find_path``, once for all situations that differ in times and log indexes alone."""
    at = situation.observation.at
    key = (
        cover,
        situation.goal.voters,
        situation.extra_voters,
        situation.refused,
        situation.assume_admission,
        situation.unlocked_green,
        situation.capabilities,
        situation.policy,
        situation.observation.desired,
        situation.analysis.leader.address,
        situation.analysis.locked,
        situation.healthy,
        situation.fully_capable,
        *situation.analysis.health.complaints.items(),
        *(
            (
                n.address,
                n.task,
                n.raft_id,
                n.colour,
                n.role,
                n.ready,
                n.zone,
                has_external_protection(n, at),
            )
            for n in situation.analysis.nodes.values()
        ),
    )
    try:
        return _paths[key]
    except KeyError:
        if len(_paths) >= _MOST_PATHS:
            _paths.clear()
        return _paths.setdefault(key, find_path(situation, cover))


def _top_level(value: Any) -> dict[str, Any]:
    """``to_json`` for the state machine, which reads the top level alone. What lies below reaches
    the next function as the frozen value that it is, and ``from_json`` lets that pass."""
    return {
        key: item if is_dataclass(item := getattr(value, name)) else serialization.to_json(item)
        for key, name in serialization._list_keys_and_names(type(value))
    }


SHORTCUTS: dict[str, object] = {
    "tasks.observe.to_json": _top_level,
    "tasks.plan.to_json": _top_level,
    "quorumshift.domain.handover.planner.find_path": _known_path,
}
"""A name in the product → what stands in its place."""
