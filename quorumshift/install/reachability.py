"""Finds out whether an update has cut the guard off from nodes that it reached before."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.text import and_list
from quorumshift.ports.system import Clock

REACH_SECONDS = 60.0
"""For how long after an update a node may fail to answer. New rules and roles need a moment."""
_PAUSE_SECONDS = 2.0
Look = Callable[[], ClusterObservation]


def reached(look: Look) -> set[str]:
    """Return the tasks that answer. None if the guard is broken: the update may be its mend."""
    with contextlib.suppress(ObservationFailed):
        return {node.task for node in look().nodes if node.task and node.report}
    return set()


def why_unreached(look: Look, tasks: Collection[str], clock: Clock) -> str:
    """Say which of these tasks run on, and no longer answer; empty: none."""
    deadline = clock.now() + REACH_SECONDS
    while (why := _why(look, tasks)) and clock.now() < deadline:
        clock.sleep(_PAUSE_SECONDS)
    return why


def _why(look: Look, tasks: Collection[str]) -> str:
    try:
        lost = [node.address for node in look().nodes if node.task in tasks and not node.report]
    except ObservationFailed as error:
        return f"the guard can no longer read the cluster's state ({error})"
    return (f"the guard can no longer reach {and_list(lost)}") if lost else ""
