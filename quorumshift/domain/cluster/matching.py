"""Matches ECS tasks with Raft members, and builds one observation from both.

A node that answers reports which member it is, and that counts. An unreachable task is taken for
the member that is listed at its address, unless the task is younger than the member. A member that
is listed at the address of another node becomes a node of its own, without a task. Inconsistencies
go into ``unknown``, and nothing is changed while there are any.

A member that answers and is no task of the service runs elsewhere, and is not ours to remove. A
learner of that sort, such as a read replica, is left out, unless it takes the learner slot that our
next voter needs. If it votes, or takes that slot, nothing is changed. A learner that is labelled as
a read replica need not answer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    Node,
    RaftMember,
    RaftRole,
    RaftView,
    Replacement,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.text import and_list

_NOT_OUR_VOTER = (
    "{} is an active voter but is not one of this service's tasks. Add its ECS service to "
    "cluster.services, make it a learner, or remove it from the member list."
)
_REPLICA_AS_TASK = (
    "{} is labelled as a read replica, but the address belongs to one of this service's tasks, "
    "which are meant to be voters. Remove the member from the member list, and run read replicas "
    "in a separate service."
)
CALM_SECONDS = 600.0
"""How long after a scale-in additional tasks wait for their votes."""


def combine(
    *,
    at: float,
    tasks: Iterable[Task],
    desired: int,
    view: RaftView,
    unknown: Iterable[str] = (),
    stopping: Collection[str] = (),
    wanted_voters: int | None = None,
    replacement: Replacement | None = None,
    learners_in_all: int | None = None,
) -> ClusterObservation:
    """Combine the replies of ECS and Raft into one observation.

    ``stopping``: addresses of tasks that are being stopped and still run; they are not among
    ``tasks``. ``learners_in_all``: see ``Capabilities``.

    Every task and every listed member appears in exactly one node, except learners that run
    elsewhere, and no two nodes have the same address. From the report of a non-member only
    ``connections`` is kept: its users may stay after its vote has gone.
    """
    everybody = tuple(tasks)
    by_address = {task.address: task for task in everybody}
    members = {member.raft_id: member for member in view.members}
    successors = {task.address for task in everybody if task.successor}
    places = _places(members, view.reports.items(), successors)
    at_place = {place: members[raft_id] for raft_id, place in places.items()}
    ours = by_address.keys() | set(stopping)
    labelled = {place for place, member in at_place.items() if member.replica}
    not_ours = sorted((at_place.keys() & view.reports.keys() | labelled) - ours)
    replicas = [at for at in not_ours if at_place[at].role is RaftRole.LEARNER]
    for address in replicas:
        del at_place[address]
    # While the membership is unknown, one of these may be a voter.
    unlisted = set() if members else set(stopping)
    nodes = [
        _node(place, by_address.get(place), at_place.get(place), view, place in stopping)
        for place in sorted(by_address.keys() | at_place.keys() | unlisted)
    ]
    contradictions = (
        *(_NOT_OUR_VOTER.format(at) for at in not_ours if at in at_place),
        *(_REPLICA_AS_TASK.format(at) for at in places.values() if at in labelled & ours),
        *_learner_slots_taken(replicas, learners_in_all),
        *_members_at_one_address(view),
        *_members_elsewhere(view),
        *_tasks_at_one_address(everybody),
        *_nodes_of_unclear_clusters(nodes),
    )
    return ClusterObservation(
        at=at,
        nodes=tuple(nodes),
        desired=desired,
        membership=view.membership,
        unknown=(*unknown, *view.unknown, *contradictions),
        unsupported=view.unsupported,
        wanted_voters=wanted_voters,
        replacement=replacement,
        read_replicas=tuple(replicas),
        incomplete=view.incomplete,
        warnings=view.warnings,
    )


def _learner_slots_taken(replicas: Sequence[str], in_all: int | None) -> list[str]:
    """Why no task could get a vote, if learners that run elsewhere take every learner slot."""
    if in_all is None or len(replicas) < in_all:
        return []
    does, them = ("is a learner", "it") if len(replicas) == 1 else ("are learners", "them")
    return [
        f"{and_list(replicas)} {does} outside this service, and the server's learner limit is "
        f"{in_all}, so no new task can join to replace a failed voter. Remove {them} from the "
        'member list, or see "Which clusters fit" in docs/reference/guarantees.md.'
    ]


def _node(
    address: str, task: Task | None, member: RaftMember | None, view: RaftView, stopping: bool
) -> Node:
    report = view.reports.get(address)
    return Node(
        address=address,
        colour=task.colour if task else Colour.NONE,
        role=member.role if member else RaftRole.NON_MEMBER,
        task=task.arn if task else None,
        ready=task.ready if task else False,
        locked_until=task.locked_until if task else None,
        raft_id=member.raft_id if member else None,
        report=report if member else None,
        connections=report.connections if report else None,
        foreign_until=task.foreign_until if task else None,
        other_cluster=view.other_cluster.get(address, ""),
        zone=task.zone if task else "",
        spot=task.spot if task else False,
        leaving=task.leaving if task else False,
        stopping=stopping,
        instance=task.instance if task else "",
    )


def _places(
    members: dict[str, RaftMember],
    reports: Iterable[tuple[str, MemberStatus]],
    successors: Collection[str],
) -> dict[str, str]:
    """Raft id → the address of the member's node. All addresses are different. ``successors``:
    addresses whose unreachable voters are gone."""
    reported = {address: report.raft_id for address, report in sorted(reports)}
    places = {}
    for raft_id, member in members.items():
        claims = [address for address, own in reported.items() if own == raft_id]
        if claims:
            places[raft_id] = member.address if member.address in claims else claims[0]
    unreachable = [member for member in members.values() if member.raft_id not in places]
    for member in unreachable:
        alone = sum(other.address == member.address for other in unreachable) == 1
        gone = member.role is RaftRole.VOTER and member.address in successors
        free = alone and not gone and member.address not in reported
        label = f"{member.address} (member {member.raft_id})"
        places[member.raft_id] = member.address if free else label
    return places


def _members_at_one_address(view: RaftView) -> list[str]:
    listed: dict[str, list[str]] = {}
    for member in view.members:
        listed.setdefault(member.address, []).append(member.raft_id)
    return [
        f"Members {and_list(ids)} have the same address, {address}. Check which member is running "
        "there, and remove the others from the member list."
        for address, ids in sorted(listed.items())
        if len(ids) > 1
    ]


def _members_elsewhere(view: RaftView) -> list[str]:
    """Members that answer at several addresses, or at another one than the list has."""
    found = []
    for member in view.members:
        claims = sorted(
            at for at, reported in view.reports.items() if reported.raft_id == member.raft_id
        )
        if len(claims) > 1:
            found.append(
                f"{and_list(claims)} report the same member ID, {member.raft_id}. Check which node "
                "is the real member, and stop the others."
            )
        elif claims and claims[0] != member.address:
            found.append(
                f"{claims[0]} reports member ID {member.raft_id}, but that member is listed at "
                f"{member.address}, so its peers connect to the wrong address. Correct the address "
                "in the member list, or replace the task."
            )
    return found


def _tasks_at_one_address(tasks: Sequence[Task]) -> list[str]:
    shared: dict[str, list[str]] = {}
    for task in tasks:
        shared.setdefault(task.address, []).append(task.arn)
    return [
        f"Tasks {and_list(arns)} share the address {address}, so quorumshift cannot tell them "
        "apart. Use the awsvpc network mode to give each task its own address."
        for address, arns in sorted(shared.items())
        if len(arns) > 1
    ]


def _nodes_of_unclear_clusters(nodes: Sequence[Node]) -> list[str]:
    """Nodes of another cluster that are not green: that cluster may be the service's own."""
    return [
        f"{node.address} {node.other_cluster}. Cannot determine which cluster belongs to this "
        "service."
        for node in nodes
        if node.other_cluster and node.colour is not Colour.GREEN
    ]


def wait_after_scale_in(
    seen: ClusterObservation, scaled_in: float | None, policy: Policy
) -> ClusterObservation:
    """Return ``seen``, with no more desired voters than vote now if the service was scaled in
    recently.

    This keeps a service that scales in and out repeatedly from changing its membership each time.
    If the additional tasks are soon unwanted again, ECS can stop them at once, and no vote has
    moved.

    ``scaled_in``: see ``ports.Roster``. Removals never wait. Nor do the voters that the policy
    requires, or the successor of a node that the operator replaces.
    """
    if scaled_in is None or seen.at - scaled_in >= CALM_SECONDS or seen.replacement:
        return seen
    required = max(policy.minimum_voters, 2 * policy.tolerance + 1)
    voters = max(len(seen.voters), required)
    if voters >= seen.desired_voters:
        return seen
    return replace(seen, wanted_voters=voters, more_votes_at=scaled_in + CALM_SECONDS)
