"""Decides what a crashed, full, halted or stuck server means for deployments and backups, and what
the operator should do about it. ``server_state`` defines the terms."""

from collections.abc import Iterator, Sequence

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.cluster.server_state import Shortage
from quorumshift.domain.cluster.warnings import CRASHED, HALTED, ClusterWarning
from quorumshift.domain.text import and_list, format_count

_SETTINGS = {Shortage.MEMORY: "service.memory", Shortage.DISK: "service.disk_gib"}


def explain_failed_server(new_nodes: Sequence[Node], cluster: ClusterObservation) -> str:
    """Return why one of a deployment's new tasks rules its version out, or an empty string."""
    for node in new_nodes:
        if node.task and (problem := _describe_failure(node)):
            task = arn_suffix(node.task)
            return f"the new task {task} ({node.address}) {problem}; see {_suggest_logs(node)}"
    return _explain_new_shortage(new_nodes, cluster)


def _explain_new_shortage(new_nodes: Sequence[Node], cluster: ClusterObservation) -> str:
    """A full server passes every test that only reads. A learner may be full just while it loads
    a snapshot, and a release that is as full as the old one makes nothing worse."""
    new = {node.address for node in new_nodes}
    old = [node for node in cluster.nodes if node.address not in new]
    if any(node.server.full for node in old) or not any(node.report for node in old):
        return ""
    for node in cluster.voters:
        if node.address in new and (shortage := node.server.full):
            return (
                f"the new task at {node.address} would refuse writes, because the data fills its "
                f"{shortage}; raise {_SETTINGS[shortage]}"
            )
    return ""


def explain_failed_green_server(cluster: ClusterObservation) -> str:
    """See :func:`explain_failed_server`."""
    green = [node for node in cluster.nodes if node.colour is Colour.GREEN]
    return explain_failed_server(green, cluster)


def _describe_failure(node: Node) -> str:
    server = node.server
    if server.halted_at:
        return f"has halted, because it can't apply log entry {server.halted_at}"
    if server.stuck:
        return server.stuck.complaint
    if server.restarts:
        return _describe_restarts(node)
    return ""


def _suggest_logs(node: Node) -> str:
    return f"`quorumshift logs {arn_suffix(node.task or node.address)}`"


def why_old_leader_refuses(cluster: ClusterObservation) -> str:
    """Return a clause if an old leader is halted or full, or else an empty string. The new tasks
    forward to it, so their failed requests say nothing about the new version."""
    for node in cluster.voters:
        if node.colour is not Colour.GREEN and node.report and node.report.leader == node.raft_id:
            if node.server.halted_at:
                return f"the old leader is halted before log entry {node.server.halted_at}"
            if node.server.full:
                return f"the old leader's {node.server.full} is full"
    return ""


def list_halted(cluster: ClusterObservation) -> list[Node]:
    """Return the responding members that are halted before the latest entry that halted any."""
    members = [node for node in cluster.nodes if node.report and node.server.halted_at]
    entry = max((node.server.halted_at or 0 for node in members), default=0)
    return [node for node in members if node.server.halted_at == entry]


def list_members_past(cluster: ClusterObservation, entry: int) -> list[Node]:
    """Return the responding members whose state includes the entry, with the newest state first."""
    members = (node for node in cluster.nodes if _count_applied(node) >= entry)
    return sorted(members, key=_count_applied, reverse=True)


def _count_applied(node: Node) -> int:
    return node.server.count_applied(node.report.applied_index) if node.report else 0


def may_be_acknowledged(cluster: ClusterObservation, entry: int) -> bool:
    """Whether a client may have been told that the halting command, or a later one, succeeded. Only
    a leader does that, so it's ruled out if every voter since that entry is here and denies it."""
    halted = (node for node in cluster.nodes if node.report and node.server.halted_at == entry)
    return bool(list_members_past(cluster, entry)) or not (
        all(node.report for node in cluster.voters)
        and all(node.server.is_halt_unacknowledged for node in halted)
    )


def why_state_lacks_writes(cluster: ClusterObservation, node: Node) -> str:
    """Return why a snapshot of this member may lack acknowledged writes, or an empty string."""
    entry = node.server.halted_at
    if not (entry and may_be_acknowledged(cluster, entry)):
        return ""
    return (
        f"{node.address} is halted before log entry {entry}, so its snapshots lack the writes "
        "from there on, which may have been acknowledged. To keep those, first end the halt "
        "(`quorumshift status` says how)"
    )


def choose_snapshot_source(cluster: ClusterObservation, leader: Node) -> Node:
    """Return the leader, unless it's halted and another member has a newer state."""
    entry = leader.server.halted_at
    return next(iter(list_members_past(cluster, entry)), leader) if entry else leader


def warn_of_server_problems(cluster: ClusterObservation) -> list[ClusterWarning]:
    """Return the warnings, most urgent first."""
    return [*warn_of_refused_writes(cluster), *_warn_of_crashes(cluster)]


def warn_of_refused_writes(cluster: ClusterObservation) -> list[ClusterWarning]:
    """Warn about the halted members and the full voters."""
    return [*_warn_of_halt(cluster), *_warn_of_shortage(cluster)]


def _warn_of_halt(cluster: ClusterObservation) -> Iterator[ClusterWarning]:
    if not (halted := list_halted(cluster)):
        return
    entry = halted[0].server.halted_at or 0
    addresses = and_list([node.address for node in halted])
    cause = f"The server on {addresses} has halted, because it can't apply log entry {entry}"
    logs = f"read the error with {_suggest_logs(halted[0])}"
    if others := list_members_past(cluster, entry):
        cause += f", although {others[0].address} has applied it"
        fix = f"{logs}, and replace each halted node: `quorumshift replace {halted[0].address}`"
        yield ClusterWarning(f"some-halted-{entry}", "a node has halted", cause, fix)
        return
    cause += ". The data is intact, but all reads and writes are refused"
    fix = (
        f"{logs}. Then deploy a version that can apply that command, or run `quorumshift recover` "
        "to leave it out"
    )
    yield ClusterWarning(f"{HALTED}-{entry}", "the cluster has halted", cause, fix)


def _warn_of_shortage(cluster: ClusterObservation) -> Iterator[ClusterWarning]:
    for shortage, setting in _SETTINGS.items():
        if full := [node.address for node in cluster.voters if node.server.full is shortage]:
            yield ClusterWarning(
                f"full-{shortage}",
                f"a node's {shortage} is full",
                f"The data has filled the {shortage} of {and_list(full)}. A full leader refuses "
                "writes, and still serves reads",
                f"raise {setting}, and run `quorumshift install --apply-settings`",
            )


def _warn_of_crashes(cluster: ClusterObservation) -> Iterator[ClusterWarning]:
    tasks = [node for node in cluster.nodes if node.task]
    for node in sorted(tasks, key=lambda node: not node.server.stuck):
        server, task = node.server, arn_suffix(node.task or "")
        logs = f"find the cause with {_suggest_logs(node)}"
        if server.stuck:
            yield ClusterWarning(
                f"stuck-{task}",
                "a node is stuck",
                f"{node.address} {server.stuck.complaint}",
                f"{logs}, and don't stop the task, which may have the latest writes. It exits if "
                "the others have a quorum. If they don't, run `quorumshift recover`",
            )
        elif server.restarts:
            # The code changes whenever the count doubles, so a server that crashes every few
            # minutes doesn't send an alert each time.
            yield ClusterWarning(
                f"{CRASHED}-{task}-{server.restarts.bit_length()}",
                "a server has crashed",
                f"{node.address} {_describe_restarts(node)}",
                logs,
            )


def _describe_restarts(node: Node) -> str:
    return f"has restarted its crashed server {format_count(node.server.restarts, 'time')}"
