"""Which member is which task, by brute force: every assignment that contradicts no report."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import product

from quorumshift.domain.cluster.observation import MemberStatus, RaftMember


def places(
    members: Sequence[RaftMember], tasks: Sequence[str], reports: Mapping[str, MemberStatus]
) -> list[dict[str, str | None]]:
    """Every way to assign the members to tasks that contradicts no report.

    Tasks are addresses; ``None``: the member's task has ended. A task that reports a listed id is
    that member and no other, at the listed address. A task that reports another id is none of them.
    A silent task may be the member that is listed at its address.
    """
    found = []
    for choice in product([*tasks, None], repeat=len(members)):
        taken = [at for at in choice if at is not None]
        fits = len(set(taken)) == len(taken)
        for member, at in zip(members, choice, strict=True):
            claims = [
                one for one in tasks if one in reports and reports[one].raft_id == member.raft_id
            ]
            if claims:
                fits = fits and claims == [at] == [member.address]
            elif at is not None:
                fits = fits and at not in reports and at == member.address
        if fits:
            found.append({m.raft_id: at for m, at in zip(members, choice, strict=True)})
    return found
