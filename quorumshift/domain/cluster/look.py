"""What the state ``Observe`` saw.

The function ``Observe`` writes it. The other states of the handover read it, and so does everybody
who calls the function from outside.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.data import from_json
from quorumshift.domain.releases import StackRelease

MOST_NODES = 36
"""How many nodes are planned for: twice what the largest service has during a deployment."""


@dataclass(frozen=True, slots=True)
class Look:
    """The cluster, and how its deployment stands."""

    cluster: ClusterObservation
    """Nodes, votes and locks."""
    stopped: bool
    """Whether the deployment has stopped, so that green is about to end."""
    busy: str = ""
    """If the look was for no deployment: the one that is under way."""
    overtaken: str = ""
    """Why the votes no longer belong to this deployment (``rollout.overtaken``); empty: they do."""
    unguarded: str = ""
    """If only a look was wanted: the deployment's id if it runs without our hooks."""
    release: StackRelease | None = None
    """If only a look was wanted: the release of the function that answers."""

    @property
    def goal(self) -> Colour:
        """The colour that should vote: green, or blue if the deployment stopped and blue exists."""
        blue = any(node.colour is Colour.BLUE for node in self.cluster.nodes)
        return Colour.BLUE if self.stopped and blue else Colour.GREEN


def look_from(value: Any) -> Look:
    """Read a look from a file or a function's answer, and check that it can be planned for.

    ``value`` is what the state ``Observe`` writes, or the value of its ``cluster`` alone. Raises
    ``ValueError`` that names the place.
    """
    if isinstance(value, dict) and "cluster" in value:
        look = from_json(Look, value)
    else:
        look = Look(from_json(ClusterObservation, value), stopped=False)
    nodes = look.cluster.nodes
    _check_unique("address", (node.address for node in nodes))
    _check_unique("raftId", (node.raft_id for node in nodes if node.raft_id is not None))
    if len(nodes) > MOST_NODES or not 0 <= look.cluster.desired <= MOST_NODES:
        raise ValueError(f"a service has at most {MOST_NODES} tasks here")
    return look


def _check_unique(key: str, values: Iterable[str]) -> None:
    known = set()
    for value in values:
        if value in known:
            raise ValueError(f"two nodes have the {key} {value!r}")
        known.add(value)
