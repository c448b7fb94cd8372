"""Finds the nodes that are alone, or in another cluster, from ``members`` or ``leader``."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Any

ALONE = "is alone in its member list"
SINGLE_LEADER = frozenset({"typesense"})
"""The presets whose server has no member list, so that only a second leader reveals a split. This
can't apply to every server: a sharded one has several leaders."""


def strays(answers: Mapping[str, Any], locked: Collection[str]) -> dict[str, str]:
    """Return address → the rest of a sentence, for each node that is not in the guarded cluster.

    An answer is a number of nodes, a list of them, or the id of a cluster. The guarded cluster is
    the one with the most ``locked`` nodes, because these were seen in it before.
    """
    names = {at: _names(one) for at, one in answers.items() if not isinstance(one, int | float)}
    sizes = {at: len(names[at]) if at in names else one for at, one in answers.items()}
    found = {
        at: ALONE for at, size in sizes.items() if size < 2 and not isinstance(answers[at], str)
    }
    together = {at: its for at, its in names.items() if at not in found}

    def weight(its: frozenset[str]) -> tuple[int, int]:
        agree = [at for at, theirs in together.items() if theirs & its]
        return sum(at in locked for at in agree), len(agree)

    for at, its in together.items():
        rivals = (other for other, theirs in together.items() if not theirs & its)
        if rival := next((one for one in rivals if weight(together[one]) >= weight(its)), None):
            found[at] = f"is in a different cluster from {rival}"
    return found


def rival_leaders(leaders: Collection[str], locked: Collection[str]) -> dict[str, str]:
    """Like :func:`strays`, for the nodes that claim to be the only leader. If exactly one of them
    is locked, it was in the cluster first. Otherwise none of them can be trusted."""
    return {
        address: f"may have formed its own cluster: both it and {rival} claim to be the leader"
        for address in leaders
        for rival in leaders
        if rival != address and (rival in locked or address not in locked)
    }


def _names(answer: Any) -> frozenset[str]:
    items = [answer] if isinstance(answer, str) else answer
    return frozenset(json.dumps(one, sort_keys=True) for one in items)
