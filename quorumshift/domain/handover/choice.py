"""Which tasks should vote, if there are more of them than there should be voters."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from quorumshift.domain.cluster.observation import Node, RaftRole
from quorumshift.domain.handover.locks import is_locked

_VOTES, _LEARNS, _READY, _SILENT, _NOT_READY = range(5)


def choose_voters(nodes: Iterable[Node], size: int, at: float) -> list[str]:
    """The addresses of the ``size`` nodes that should vote, the most wanted first.

    One node after another is chosen. Nodes that answer, or are ready to be asked, come first. Among
    them come those that do not run on Fargate Spot, whose capacity AWS takes back; then the leader,
    because a move of leadership stops the writes for a moment; then a node of the zone with the
    fewest voters so far, so that the loss of a zone costs few votes; then one that votes already.
    So the choice stays the same from turn to turn until something happens to the nodes.

    ``at``: the time of the observation, in epoch seconds.
    """
    left = sorted(nodes, key=lambda node: node.address)
    zones: Counter[str] = Counter()
    chosen = []
    while left and len(chosen) < size:
        best = min(left, key=lambda node: _order(node, zones, at))
        zones[best.zone] += 1
        chosen.append(best.address)
        left.remove(best)
    return chosen


def _order(
    node: Node, zones: Mapping[str, int], at: float
) -> tuple[int, bool, bool, int, int, bool]:
    rank = _rank(node)
    leads = node.report is not None and node.report.leader == node.raft_id
    usable = _VOTES if rank <= _READY else rank
    return usable, node.spot, not leads, zones.get(node.zone, 0), rank, not is_locked(node, at)


def _rank(node: Node) -> int:
    if node.role is RaftRole.NON_MEMBER:
        return _READY if node.ready else _NOT_READY
    if node.role is RaftRole.LEARNER and node.ready:
        return _LEARNS  # silent or not: who has just been admitted starts first
    if node.report is None:
        return _SILENT
    return _VOTES if node.role is RaftRole.VOTER else _LEARNS
