"""Matches members to tasks by brute force, as a reference for the product's matching."""

from collections.abc import Mapping, Sequence
from itertools import product

from quorumshift.domain.cluster.observation import MemberStatus, RaftMember


def list_consistent_assignments(
    members: Sequence[RaftMember], tasks: Sequence[str], reports: Mapping[str, MemberStatus]
) -> list[dict[str, str | None]]:
    """List every mapping from member ID to task address that contradicts no node's report.

    A member maps to ``None`` if its task has stopped. A task that reports a listed ID must be that
    member, at the listed address. A task that reports any other ID isn't a member. An unresponsive
    task may be the member that is listed at its address.
    """
    assignments = []
    for choice in product([*tasks, None], repeat=len(members)):
        taken = [address for address in choice if address is not None]
        fits = len(set(taken)) == len(taken)
        for member, address in zip(members, choice, strict=True):
            claimants = [
                task
                for task in tasks
                if task in reports and reports[task].raft_id == member.raft_id
            ]
            if claimants:
                fits = fits and claimants == [address] == [member.address]
            elif address is not None:
                fits = fits and address not in reports and address == member.address
        if fits:
            assignments.append(
                {member.raft_id: address for member, address in zip(members, choice, strict=True)}
            )
    return assignments
