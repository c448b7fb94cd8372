"""Matches ECS tasks with Raft members, and builds one observation from both.

A node that responds is matched by the member ID that it reports. An unreachable task is assumed to
be the member that is listed at its address, unless the task is younger than the member. A member
that is listed at another node's address becomes a separate node, without a task. Inconsistencies go
into the observation's ``unknown`` field, and block all changes.

A member that responds but isn't one of the service's tasks is *external*, and quorumshift must not
remove it. An external learner, such as a read replica, is left out of the nodes. All changes are
blocked if an external member votes, or takes the learner slot that the next voter needs. A learner
that is labelled as a read replica counts as external even if it doesn't respond.

With blue/green, an unreachable member is *unrecognized* if ECS lists no stopped task at its
address. It may be external, or a task that ECS has forgotten. Such a learner is left alone until a
voter may need its slot. Such a voter counts as a stopped task, since a dead vote risks the quorum.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    RaftMember,
    RaftRole,
    RaftView,
    Replacement,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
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
SCALE_IN_COOLDOWN_SECONDS = 600.0
"""How long after a scale-in additional tasks wait for their votes."""


def build_cluster_observation(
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
    stopped: Collection[str] | None = None,
) -> ClusterObservation:
    """Combine the responses of ECS and Raft into one observation.

    ``stopping`` has the addresses of tasks that are being stopped but still run, which aren't among
    ``tasks``. ``learners_in_all`` is the server's limit on learners, if known. ``stopped`` has the
    addresses of stopped tasks. If it's ``None``, no member is unrecognized.

    Every task and every listed member appears in exactly one node, except external learners, and no
    two nodes have the same address. Only ``connections`` is kept from a non-member's report,
    because its users may stay connected after its vote has gone.
    """
    all_tasks = tuple(tasks)
    view = _ignore_stopping_holder(view, stopping)
    task_at = {task.address: task for task in all_tasks}
    members = {member.raft_id: member for member in view.members}
    # A ``successor`` is a task that has a stopped task's address, and has never been locked.
    reused_addresses = {task.address for task in all_tasks if task.successor}
    address_by_id = _assign_member_addresses(members, view.reports.items(), reused_addresses)
    member_at = {address: members[raft_id] for raft_id, address in address_by_id.items()}
    task_addresses = task_at.keys() | set(stopping)
    labelled_replicas = {address for address, member in member_at.items() if member.replica}
    responsive_members = member_at.keys() & view.reports.keys()
    external = sorted((responsive_members | labelled_replicas) - task_addresses)
    replicas = [address for address in external if member_at[address].role is RaftRole.LEARNER]
    unrecognized = [
        address
        for address, member in sorted(member_at.items())
        if stopped is not None
        and address not in external
        and member.address not in {*task_addresses, *stopped}
        and address not in task_addresses
    ]
    learners = [address for address in unrecognized if member_at[address].role is RaftRole.LEARNER]
    free_slots = None if learners_in_all is None else learners_in_all - len(replicas + learners)
    if not _may_need_learner_slot(all_tasks, member_at, wanted_voters or desired, free_slots):
        replicas += learners
    for address in replicas:
        del member_at[address]
    # While the membership is unknown, a stopping task may be a voter.
    unlisted = set() if members else set(stopping)
    nodes = [
        _build_node(
            address, task_at.get(address), member_at.get(address), view, address in stopping
        )
        for address in sorted(task_at.keys() | member_at.keys() | unlisted)
    ]
    contradictions = (
        *(_NOT_OUR_VOTER.format(address) for address in external if address in member_at),
        *(
            _REPLICA_AS_TASK.format(address)
            for address in address_by_id.values()
            if address in labelled_replicas & task_addresses
        ),
        *_check_learner_slots(replicas, learners_in_all),
        *_check_duplicate_member_addresses(view),
        *_check_reported_member_ids(view),
        *_check_duplicate_task_addresses(all_tasks),
        *_check_cluster_identity(nodes),
    )
    cluster = ClusterObservation(
        at=at,
        nodes=tuple(nodes),
        desired=desired,
        membership=view.membership,
        unknown=(*unknown, *view.unknown, *contradictions),
        unsupported=view.unsupported,
        wanted_voters=wanted_voters,
        replacement=replacement,
        read_replicas=tuple(replicas),
        unrecognized=tuple(unrecognized),
        incomplete=view.incomplete,
        warnings=view.warnings,
    )
    if view.restore is None or not _can_finish(view.restore, cluster):
        return cluster
    unsupported = (view.restore.sentence, *view.unsupported)
    return replace(cluster, unsupported=unsupported, restore=view.restore)


def _may_need_learner_slot(
    tasks: Sequence[Task], member_at: Mapping[str, RaftMember], wanted: int, free_slots: int | None
) -> bool:
    """Whether a missing voter may be unable to join, because the learners have every slot.

    If the server's limit is unknown, a slot may be needed unless green is complete. Blue then lacks
    a voter because of the handover, which shows that a new node can join.
    """
    blue = [member_at.get(task.address) for task in tasks if task.colour is Colour.BLUE]
    if sum(member is not None and member.role is RaftRole.VOTER for member in blue) >= wanted:
        return False
    if free_slots is None:
        return sum(task.colour is Colour.GREEN for task in tasks) < wanted
    return free_slots <= 0


def _can_finish(restore: UnfinishedRestore, cluster: ClusterObservation) -> bool:
    """Whether the restore has a step left that it can take.

    Before the fence, its steps need a quorum. If that is lost, it's an ordinary loss, which a mark
    must not hide. After the fence, the last step is to stop the holder's task.
    """
    if restore.fence is None:
        return find_lost_quorum(cluster) is None
    holder = cluster.node(restore.fence.holder)
    return not restore.has_new_cluster or bool(holder and holder.task)


def _ignore_stopping_holder(view: RaftView, stopping: Collection[str]) -> RaftView:
    """Return a view without members if all that responds is a restore's holder, and its task is
    stopping. Bringing it back would only acknowledge writes that are about to be lost."""
    fence = view.restore.fence if view.restore and view.restore.blocks_writes else None
    if fence is None or fence.holder not in stopping:
        return view
    why = f"Only {fence.holder} responded, with the data from before a restore, and it is stopping."
    return RaftView((), MemberListSource.UNKNOWN, {}, unknown=(why,))


def _check_learner_slots(replicas: Sequence[str], learner_limit: int | None) -> list[str]:
    """Report a problem if external learners take every learner slot, so that no task can join."""
    if learner_limit is None or len(replicas) < learner_limit:
        return []
    verb_phrase, pronoun = (
        ("is a learner", "it") if len(replicas) == 1 else ("are learners", "them")
    )
    return [
        f"{and_list(replicas)} {verb_phrase} outside this service, and the server's learner limit "
        f"is {learner_limit}, so no new task can join to replace a failed voter. Remove {pronoun} "
        'from the member list, or see "Which clusters fit" in docs/concepts/guarantees.md.'
    ]


def _build_node(
    address: str, task: Task | None, member: RaftMember | None, view: RaftView, stopping: bool
) -> Node:
    """Combine the task and the member at an address, either of which may be missing."""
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
        refused_snapshot=member is not None and address in view.refused_snapshot,
        server=view.servers.get(address, ServerState()),
    )


def _assign_member_addresses(
    members: dict[str, RaftMember],
    reports: Iterable[tuple[str, MemberStatus]],
    reused_addresses: Collection[str],
) -> dict[str, str]:
    """Map each member's Raft ID to a unique node address.

    A member gets the address at which it responded. An unreachable member gets its listed address,
    with its ID appended if that address may belong to another node. A new task runs at each of the
    ``reused_addresses``, so an unreachable voter that is listed there has stopped.
    """
    id_by_address = {address: report.raft_id for address, report in sorted(reports)}
    address_by_id = {}
    for raft_id, member in members.items():
        claiming_addresses = [
            address for address, reported_id in id_by_address.items() if reported_id == raft_id
        ]
        if claiming_addresses:
            address_by_id[raft_id] = (
                member.address if member.address in claiming_addresses else claiming_addresses[0]
            )
    unreachable = [member for member in members.values() if member.raft_id not in address_by_id]
    for member in unreachable:
        is_unique = sum(other.address == member.address for other in unreachable) == 1
        was_replaced = member.role is RaftRole.VOTER and member.address in reused_addresses
        keeps_address = is_unique and not was_replaced and member.address not in id_by_address
        label = f"{member.address} (member {member.raft_id})"
        address_by_id[member.raft_id] = member.address if keeps_address else label
    return address_by_id


def _check_duplicate_member_addresses(view: RaftView) -> list[str]:
    ids_by_address: dict[str, list[str]] = {}
    for member in view.members:
        ids_by_address.setdefault(member.address, []).append(member.raft_id)
    return [
        f"Members {and_list(ids)} have the same address, {address}. Check which member is running "
        "there, and remove the others from the member list."
        for address, ids in sorted(ids_by_address.items())
        if len(ids) > 1
    ]


def _check_reported_member_ids(view: RaftView) -> list[str]:
    """Report each member that responds at several addresses, or not at its listed address."""
    problems = []
    for member in view.members:
        addresses = sorted(
            address for address, report in view.reports.items() if report.raft_id == member.raft_id
        )
        if len(addresses) > 1:
            problems.append(
                f"{and_list(addresses)} report the same member ID, {member.raft_id}. Check which "
                "node is the real member, and stop the others."
            )
        elif addresses and addresses[0] != member.address:
            problems.append(
                f"{addresses[0]} reports member ID {member.raft_id}, but that member is listed at "
                f"{member.address}, so its peers connect to the wrong address. Correct the address "
                "in the member list, or replace the task."
            )
    return problems


def _check_duplicate_task_addresses(tasks: Sequence[Task]) -> list[str]:
    arns_by_address: dict[str, list[str]] = {}
    for task in tasks:
        arns_by_address.setdefault(task.address, []).append(task.arn)
    return [
        f"Tasks {and_list(arns)} share the address {address}, so quorumshift cannot tell them "
        "apart. Use the awsvpc network mode to give each task its own address."
        for address, arns in sorted(arns_by_address.items())
        if len(arns) > 1
    ]


def _check_cluster_identity(nodes: Sequence[Node]) -> list[str]:
    """Report the nodes that belong to another cluster and aren't green. These nodes aren't new, so
    theirs may be the service's real cluster."""
    return [
        f"{node.address} {node.other_cluster}. Cannot determine which cluster belongs to this "
        "service."
        for node in nodes
        if node.other_cluster and node.colour is not Colour.GREEN
    ]


def delay_votes_after_scale_in(
    cluster: ClusterObservation, scaled_in: float | None, policy: Policy
) -> ClusterObservation:
    """Cap the desired voters at the current number if the service was scaled in recently.

    This keeps a service that scales in and out repeatedly from changing its membership each time.
    If the additional tasks are soon unwanted again, ECS can stop them at once, and no vote has
    moved.

    ``scaled_in`` is the time of the last scale-in, in epoch seconds. The cap never delays removals,
    the voters that the policy requires, or the successor of a node that the operator is replacing.
    """
    if (
        scaled_in is None
        or cluster.at - scaled_in >= SCALE_IN_COOLDOWN_SECONDS
        or cluster.replacement
    ):
        return cluster
    # A majority survives n failures only if there are at least 2n + 1 voters.
    required = max(policy.minimum_voters, 2 * policy.tolerance + 1)
    voters = max(len(cluster.voters), required)
    if voters >= cluster.desired_voters:
        return cluster
    return replace(
        cluster, wanted_voters=voters, more_votes_at=scaled_in + SCALE_IN_COOLDOWN_SECONDS
    )
