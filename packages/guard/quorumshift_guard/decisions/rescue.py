"""Chooses the static node to release during an outage, so that a fix or a rollback can reach it.

A *gate* is a rule that holds all nodes. A *serial* tool updates one service at a time.

The normal rules release nothing without a quorum. A *rescue* releases one node at a time instead,
and only nodes whose data is on a persistent volume.

A rescue begins after 30 seconds without a quorum, and releases nodes in this order:

1. Nodes that are known to be broken. Either ECS reports the task as unhealthy, or the node is
   unreachable and the remaining nodes report that there's no leader.
2. Nodes that still respond, if they report that there's no leader. This lets a tool that updates
   one service at a time get past a healthy node and reach the broken ones. During an automatic
   rollback, or a restart that doesn't change the version, the guard releases a responding node only
   if every node responds and none has a leader.

The guard waits for each replacement to respond before it releases the next node. While too few
nodes are up to form a quorum, it's enough for ECS to report the new task as healthy, because etcd
doesn't answer clients until it has joined a quorum. The normal rules apply again once the quorum is
back. If a majority of the nodes have the new version and the cluster is still down, the guard stops
releasing nodes.
"""

from collections.abc import Collection, Sequence

from quorumshift.domain.cluster.observation import Node, quorum
from quorumshift.domain.cluster.state import nodes_report_no_leader
from quorumshift.domain.handover.locks import build_lock_step, has_external_protection, has_our_lock
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Gate
from quorumshift_guard.decisions.gates import GateContext, closed_gates
from quorumshift_guard.decisions.node_history import started_nodes
from quorumshift_guard.decisions.outage import LASTING_SECONDS, list_confirmed_broken_nodes
from quorumshift_guard.decisions.rules import RULES
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ServiceTasks

RESCUED = "The cluster is down, and this node's data is on a persistent volume."


def is_due(poll: PollState) -> bool:
    """Whether the outage has outlasted an election, and ECS has had time to show the last
    release."""
    releases = [step.at for step in poll.steps[-1:] if step.kind is StepKind.RELEASE]
    return poll.at - max([poll.history.down_since or poll.at, *releases]) >= LASTING_SECONDS


def gate_against_rescue(context: GateContext) -> Gate | None:
    """Return the first gate that applies even in an outage, such as a pause or an approval."""
    gates = closed_gates(context, skips=())
    return next((gate for gate in gates if not RULES[gate.rule].lets_fix_in), None)


def next_release(
    observation: Observation,
    poll: PollState,
    record: DeploymentRecord,
    services: Sequence[ServiceTasks],
) -> Step | None:
    """Return the release that lets this execution make progress without a quorum."""
    if gate_against_rescue(GateContext(observation, poll, record)):
        return None
    if record.rolls_back or record.restarted_service:
        step = release_broken_node(observation, services)
        if step or record.restarted_service or record.all_on_good_version(observation.services):
            return step  # otherwise, a serial revert may be waiting at a healthy node
    # A version that may have caused the outage gets no more nodes.
    if not poll.history.outage_is_unrelated:
        return None
    since = poll.history.down_since or poll.at
    names = record.find_targets_to_assess(observation.services) or record.targets
    reached = [service for service in services if service.name in names]
    tasks = {task for service in reached for task in service.current}
    return release_for_fix(
        observation,
        reached,
        [node for node in started_nodes(observation, record, poll.history) if node.task in tasks],
        has_rescued=any(step.rescues and step.at >= since for step in poll.steps),
    )


def release_broken_node(observation: Observation, services: Sequence[ServiceTasks]) -> Step | None:
    """Release a broken node for a rollback or a restart. A node that still responds is kept,
    because its replacement might not start."""
    cluster = observation.analysis.observation
    if _find_unprotected_tasks(observation):
        return None  # a replacement gets its lock once it responds
    return _release_first(
        list_confirmed_broken_nodes(cluster, observation.services), observation, services
    )


def release_for_fix(
    observation: Observation,
    services: Sequence[ServiceTasks],
    new: Collection[Node],
    *,
    has_rescued: bool,
) -> Step | None:
    """Release the next node for a deployment that may be the fix, broken nodes first.

    ``services`` are those that the deployment has reached, and ``new`` are its nodes. A serial tool
    may begin at a healthy node, so that is released too if the nodes report no leader. It may have
    been the last one to respond, in which case ``has_rescued`` stands in for its report.
    """
    cluster = observation.analysis.observation
    if len(new) >= quorum(cluster.desired) or not _have_started(new, observation):
        return None  # if a majority of new nodes hasn't ended the outage, this is no fix
    candidates = list_confirmed_broken_nodes(cluster, observation.services)
    none_responds = not observation.responding
    if nodes_report_no_leader(cluster) or (has_rescued and none_responds):
        candidates += cluster.nodes
    return _release_first(candidates, observation, services)


def _have_started(new: Collection[Node], observation: Observation) -> bool:
    """Whether each new node responds. etcd serves no client until it has joined a quorum, so while
    too few nodes are up for one, a task that ECS reports as healthy is enough."""
    cluster = observation.analysis.observation
    silent = [node for node in new if not node.report]
    up = len(silent) + len(observation.responding)
    running = {
        task.arn
        for service in observation.services
        for task in service.primary_tasks
        if task.healthy and not service.list_task_failures(service.primary.id)
    }
    return all(
        up < quorum(cluster.desired) and node.ready and node.task in running for node in silent
    )


def _find_unprotected_tasks(observation: Observation) -> set[str]:
    now = observation.at
    return {
        node.task
        for node in observation.nodes
        if node.task and not (has_our_lock(node, now) or has_external_protection(node, now))
    }


def _release_first(
    candidates: Sequence[Node], observation: Observation, services: Sequence[ServiceTasks]
) -> Step | None:
    """Release the first outdated candidate with a volume, unless a node is still being replaced."""
    outdated = {task for service in services for task in service.outdated}
    is_stopping = outdated & _find_unprotected_tasks(observation)
    if is_stopping or any(len(service.tasks) < max(1, service.desired) for service in services):
        return None
    allowed = {service.name for service in services if service.may_retire}
    with_volume = {
        task.arn
        for service in observation.services
        for task in service.tasks
        if service.name in allowed and service.version.keeps_data and task.version.keeps_data
    }
    for node in candidates:
        if node.task in outdated & with_volume and not has_external_protection(
            node, observation.at
        ):
            return build_lock_step(StepKind.RELEASE, [node], RESCUED)
    return None
