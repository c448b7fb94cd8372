"""Uses the ``members`` and ``leader`` results to find nodes that are alone or in another
cluster."""

import json
import re
from collections.abc import Collection, Mapping
from typing import Any

ALONE = "is alone in its member list"
SINGLE_LEADER = frozenset({"typesense"})
"""The presets whose server has no member list, so that only a second leader reveals a split. This
can't apply to every server: a sharded one has several leaders."""


def find_stray_nodes(answers: Mapping[str, Any], locked: Collection[str]) -> dict[str, str]:
    """Find the nodes outside the guarded cluster, and map their addresses to a phrase that says
    why.

    ``answers`` holds each node's ``members`` result: a node count, a list of nodes, or a cluster
    ID. Nodes whose lists or IDs overlap are in the same cluster. The guarded cluster has the most
    ``locked`` nodes, since those were members before, and then the most nodes. In a tie, both sides
    are reported.
    """
    names = {
        address: _to_comparable_set(answer)
        for address, answer in answers.items()
        if not isinstance(answer, int | float)
    }
    sizes = {
        address: len(names[address]) if address in names else answer
        for address, answer in answers.items()
    }
    # A string is a cluster ID, which says nothing about the cluster's size.
    reasons = {
        address: ALONE
        for address, size in sizes.items()
        if size < 2 and not isinstance(answers[address], str)
    }
    peers_by_node = {address: peers for address, peers in names.items() if address not in reasons}

    def rank_cluster(peers: frozenset[str]) -> tuple[int, int]:
        same_cluster = [
            address for address, other_peers in peers_by_node.items() if other_peers & peers
        ]
        return sum(address in locked for address in same_cluster), len(same_cluster)

    for address, peers in peers_by_node.items():
        rivals = (other for other, other_peers in peers_by_node.items() if not other_peers & peers)
        if rival := next(
            (
                other
                for other in rivals
                if rank_cluster(peers_by_node[other]) >= rank_cluster(peers)
            ),
            None,
        ):
            reasons[address] = f"is in a different cluster from {rival}"
    return reasons


def parse_cluster_id(answer: Any) -> str:
    """Return the cluster ID in a ``members`` result, or an empty string if it's a list or a count.
    Some APIs put a count into a string."""
    return answer if isinstance(answer, str) and not re.fullmatch("[0-9]{1,3}", answer) else ""


def find_rival_leaders(leaders: Collection[str], locked: Collection[str]) -> dict[str, str]:
    """If several nodes claim to be the only leader, map each untrusted one's address to the reason.

    If exactly one of them is locked, it was in the cluster first. Otherwise none can be trusted.
    """
    return {
        address: f"may have formed its own cluster: both it and {rival} claim to be the leader"
        for address in leaders
        for rival in leaders
        if rival != address and (rival in locked or address not in locked)
    }


def _to_comparable_set(answer: Any) -> frozenset[str]:
    """Convert a cluster ID or a list of nodes to a set of JSON strings, to test for overlap."""
    items = [answer] if isinstance(answer, str) else answer
    return frozenset(json.dumps(item, sort_keys=True) for item in items)
