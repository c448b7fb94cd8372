"""Finds out whether an update has cut the guard off from nodes that it reached before."""

import contextlib
from collections.abc import Callable, Collection

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.text import and_list
from quorumshift.ports.system import Clock

REACH_SECONDS = 60.0
"""How long a node may be unreachable after an update, while new rules and roles take effect."""
_PAUSE_SECONDS = 2.0
ObserveCluster = Callable[[], ClusterObservation]


def list_reachable_tasks(observe: ObserveCluster) -> set[str]:
    """Return the tasks whose nodes respond to the guard.

    A broken guard gives an empty set instead of an error, because the update may be its fix.
    """
    with contextlib.suppress(ObservationFailed):
        return {node.task for node in observe().nodes if node.task and node.report}
    return set()


def wait_until_reachable(observe: ObserveCluster, tasks: Collection[str], clock: Clock) -> str:
    """Wait for the guard to reach these tasks. Return why it still can't, or an empty string."""
    deadline = clock.now() + REACH_SECONDS
    while (problem := _explain_unreachable(observe, tasks)) and clock.now() < deadline:
        clock.sleep(_PAUSE_SECONDS)
    return problem


def _explain_unreachable(observe: ObserveCluster, tasks: Collection[str]) -> str:
    """Return a message if any of these tasks is running but can't be reached, or an empty
    string."""
    try:
        unreachable = [
            node.address for node in observe().nodes if node.task in tasks and not node.report
        ]
    except ObservationFailed as error:
        return f"the guard can no longer read the cluster's state ({error})"
    return (f"the guard can no longer reach {and_list(unreachable)}") if unreachable else ""
