"""Faster replacements for product functions, which the matrix uses for random schedules.

Single faults run without them. ``test_matrix.py`` checks that they don't change a run.
"""

from collections.abc import Hashable
from dataclasses import is_dataclass
from typing import Any

from quorumshift.domain import serialization
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.handover.path import PlannerInput, Rows, find_path
from quorumshift.domain.handover.steps import LockCover

_MAX_CACHED_PATHS = 20_000
_paths: dict[Hashable, Rows | None] = {}


def _find_path_cached(situation: PlannerInput, cover: LockCover) -> Rows | None:
    """Call ``find_path`` once for all inputs that differ only in times and log indexes."""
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
                node.address,
                node.task,
                node.raft_id,
                node.colour,
                node.role,
                node.ready,
                node.zone,
                has_external_protection(node, at),
            )
            for node in situation.analysis.nodes.values()
        ),
    )
    try:
        return _paths[key]
    except KeyError:
        if len(_paths) >= _MAX_CACHED_PATHS:
            _paths.clear()
        return _paths.setdefault(key, find_path(situation, cover))


def _serialize_top_level(value: Any) -> dict[str, Any]:
    """Convert only the top level to JSON, because the state machine reads nothing deeper. Nested
    frozen dataclasses reach the next function unchanged, and ``from_json`` accepts them."""
    return {
        key: item if is_dataclass(item := getattr(value, name)) else serialization.to_json(item)
        for key, name in serialization._list_keys_and_names(type(value))
    }


SHORTCUTS: dict[str, object] = {
    "tasks.observe.to_json": _serialize_top_level,
    "tasks.plan.to_json": _serialize_top_level,
    "quorumshift.domain.handover.planner.find_path": _find_path_cached,
}
"""The replacement for each patched name in the product."""
