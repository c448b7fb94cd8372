"""Remembers how the nodes have behaved, and judges whether the new version is bad.

Whatever fails ``quorumshift verify`` counts against the version once it has a member: a crash, a
hang, the cluster's own alarm, repeated elections. So do the team's alarms and checks. Time
alone is no evidence; see ``waits``.

The guard doesn't treat the following as evidence of a bad version:

- Replication lag, if an old node is lagging too.
- A period in which no node of a static cluster responds, whether old or new.
- An outage of a static cluster in which a majority of the nodes are down on the old version.
- A task that AWS stops for maintenance.
- A new node failing to answer a single poll. If old nodes are missing polls too, the network may be
  at fault, so the guard just restarts the bake if the new node responds again within ten seconds.
- An alarm that was already firing when another tool started the deployment, even if it clears and
  fires again.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    failure_limit,
    first_fault,
)
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import and_list, comma_list
from quorumshift.guard.decisions.availability import find_static_outage
from quorumshift.guard.decisions.copies import current
from quorumshift.guard.decisions.node_history import (
    list_cluster_alarms,
    new_nodes,
    why_locks_run_out,
)
from quorumshift.guard.decisions.outage import (
    LASTING_SECONDS,
)
from quorumshift.guard.decisions.rules import row_of
from quorumshift.guard.decisions.waits import counts_against, has_waited
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.poll_state import (
    PollHistory,
    PollState,
)
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import deployment_ids, select, why_twins

HELD = "DeploymentHeld"
FROZEN = "DeploymentsFrozen"
TWINS = "TwinsStarted"
LOCKS_RUN_OUT = "LocksRunOut"
OVERDUE = "DeadlinePassed"
OF_THE_CLUSTER = ("AlarmRang", "ClusterInDanger")
"""The errors that name no task."""
NOTHING_TO_UNDO = "the version did not change, so there is nothing to roll back to"
MOST_ELECTIONS = 3
"""So many while one node is replaced or bakes are too many."""
MOST_SETBACKS = 2
"""A server that its task restarts leaves no stopped task. It shows only as a setback."""
_LOADING_SECONDS = 120.0
"""For so long a node's last progress counts. To apply one snapshot may take a while."""
_RENEWAL_SECONDS = 180.0
"""A lock may be short only because the setting was. By then two polls have tried to renew it."""
_READ_LOG = "Run `quorumshift report` to see the task's logs, then fix the image and deploy again."


def is_old_version_down(
    memory: PollHistory, observation: Observation, record: DeploymentRecord
) -> bool:
    """Whether the cluster is in an outage on the version that a rollback would restore.

    If no node responds, the guard's own network may be at fault. That only counts once the operator
    has confirmed the outage by unlocking nodes.
    """
    if not memory.outage_is_unrelated or memory.down_since is None:
        return False
    has_other_version = record.follows_other_version(observation.services)
    is_reachable = bool(observation.responding)
    is_confirmed = is_reachable and observation.at - memory.down_since >= LASTING_SECONDS
    return not has_other_version and (is_confirmed or observation.unlock is not None)


def find_fault(
    poll: PollState, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> DeploymentAssessment | None:
    """Return why the deployment, or its rollback, cannot go on; ``None``: it can."""
    if observation.unlock:
        return _fault_if_past_deadline(poll, observation, record, limits)
    if record.status is not RecordStatus.RUNNING:
        bad = first_fault(poll)  # the version has been judged, but the rollback's tasks may fail
    else:
        # An irreversible version that has every node can only be finished, once it has baked.
        final = record.is_final(observation.services) and not poll.memory.baking_task
        bad = None if final else next(_faults_of_version(poll, observation, record, limits), None)
    return (
        bad
        or _fault_if_late(poll, observation, record, limits)
        or _fault_if_past_deadline(poll, observation, record, limits)
    )


def _faults_of_version(
    poll: PollState, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> Iterator[DeploymentAssessment]:
    """Yield what speaks against the deployment. The first one is reported."""
    memory = poll.memory
    facts = observation.facts
    since = memory.unsupported_since
    lasting = since is not None and observation.at - since >= facts.policy.stabilisation_seconds
    if (
        (lasting or record.unguardable_reason)
        and not limits.managed
        and (twins := why_twins(observation.tasks))
    ):
        yield fault(
            TWINS,
            twins,
            "Set minimumHealthyPercent to 0 and maximumPercent to 100 in your service definition.",
        )
    if record.unguardable_reason:
        yield fault("DeploymentRefused", record.unguardable_reason)
    if record.repeats:
        yield fault(
            HELD,
            f"this version was already rolled back {record.repeats} times, so the guard will not "
            "deploy it to any node",
        )
    is_elsewhere = record.failed_in and record.own_targets.keys().isdisjoint(record.failed_in)
    if is_elsewhere and poll.waited >= LAG_SECONDS and memory.down_since is None:
        where = and_list(record.failed_in)
        yield fault(
            HELD,
            f"this version failed or was stopped in {where}, so the guard will not deploy it to "
            "other services",
        )
    if limits.managed:
        yield from _faults_of_lost_data(memory, facts)
    if common_fault := first_fault(poll):
        yield common_fault
    judged = record.targets if record.rolls_back else record.judged_targets(observation.services)
    for service in select(observation.services, judged):
        if why := service.why_failed(judged[service.name].id):
            cause = f"ECS marked the deployment of {service.name} as failed: {why}"
            yield fault("RolloutFailed", cause, "If the image is the cause, fix it.")
    if lasting:
        yield fault("ClusterUnsupported", " ".join(facts.observation.unsupported))
    if not record.has_way_back(observation.services):
        return
    yield from _faults_of_new_nodes(poll, observation, record)
    yield from _faults_of_moved_data(memory, observation)
    yield from _faults_of_copies(memory, observation, record)
    refused = (
        memory.short_since is not None and observation.at - memory.short_since >= _RENEWAL_SECONDS
    )
    if refused and limits.roll_back_others is not False and (why := why_locks_run_out(observation)):
        yield fault(LOCKS_RUN_OUT, why)


def _faults_of_new_nodes(
    poll: PollState, observation: Observation, record: DeploymentRecord
) -> Iterator[DeploymentAssessment]:
    """Yield the crashes, hangs, alarms and elections that count against the new version."""
    memory = poll.memory
    facts = observation.facts
    service_of_task = {
        task.arn: service.name for service in observation.services for task in service.tasks
    }
    for failure in poll.failures:
        if failure.task in memory.voted or failure.task in _dead_voters(observation):
            code = "" if failure.exit_code is None else f", exit code {failure.exit_code}"
            where = (
                f" in {service_of_task[failure.task]}" if failure.task in service_of_task else ""
            )
            after = "became ready" if facts.observation.declared else "became a voter"
            cause = f"a new task{where} stopped after it {after}: {failure.reason}{code}"
            yield fault("VoterCrashed", cause, _READ_LOG)
    for node in new_nodes(observation, record, memory):
        trouble = memory.unhealthy_periods.get(str(node.task))
        if trouble and trouble.seconds >= facts.policy.settle_deadline_seconds:
            why = facts.health.complaints.get(node.address) or "is not following a leader"
            cause = f"the new {facts.observation.noun} {node.address} was unhealthy for"
            yield fault(
                "VoterUnhealthy", f"{cause} {trouble.seconds:.0f} s because it {why}", _READ_LOG
            )
    if memory.bake and memory.bake.setbacks >= MOST_SETBACKS:
        baking = (node.address for node in observation.nodes_of([memory.bake.task]))
        address = next(baking, "")
        who = f"the new {facts.observation.noun} {address}" if address else "the first new voter"
        cause = f"{who} became unhealthy or lost leadership twice during the bake"
        yield fault("VoterUnhealthy", cause, _READ_LOG)
    earlier = memory.earlier_alarms
    if earlier is not None and (raised := {*list_cluster_alarms(facts)} - {*earlier}):
        cause = f"the cluster raised an alarm after the new version joined: {min(raised)}"
        yield fault("ClusterInDanger", cause, "Deploy again when `quorumshift verify` passes.")
    if len(memory.elections) >= MOST_ELECTIONS:
        seconds = observation.at - memory.elections[0]
        cause = (
            f"after the new version joined, the cluster had {MOST_ELECTIONS} leader elections in"
        )
        yield fault("ClusterInDanger", f"{cause} {seconds:.0f} s", _READ_LOG)


def _dead_voters(observation: Observation) -> set[str]:
    """Return the tasks that had a vote when they stopped, although no poll may have seen them with
    it."""
    dead = {node.address for node in observation.facts.observation.voters if not node.task}
    last = {task.address: task.arn for task in observation.all_tasks}
    return {last[address] for address in dead & last.keys()}


def _faults_of_copies(
    memory: PollHistory, observation: Observation, record: DeploymentRecord
) -> Iterator[DeploymentAssessment]:
    """Yield a fault if a new node lacks room, or the copies of the data differ."""
    new = new_nodes(observation, record, memory)
    for node in new:
        if node.report and node.report.no_space_reason and not memory.earlier_alarms:
            cause = f"the new node {node.address} {node.report.no_space_reason}"
            yield fault("CopyNotWhole", cause, "Give the new version more storage.")
    comparison = current(memory.copies, observation.facts)
    if not (memory.copies and comparison and comparison.odd) or Rule.COPIES_DIFFER in record.skips:
        return
    fresh = [node.address for node in new if node.raft_id not in memory.copies.odd_before]
    if why := comparison.against_version(fresh):
        yield fault("CopyNotWhole", why.removesuffix("."))
    outdated = observation.outdated
    if not any(
        node.task in outdated and comparison.spares(node.address)
        for node in observation.facts.health.healthy
    ):
        yield fault(HELD, comparison.sentence.removesuffix("."))


def _faults_of_moved_data(
    memory: PollHistory, observation: Observation
) -> Iterator[DeploymentAssessment]:
    """Yield a fault for each new node that doesn't use the directory with its unreplicated data."""
    for service in observation.tasks_in(memory.data_places):
        for node in observation.nodes_of(service.current):
            places = node.report.data_places if node.report else ()
            if places and not {*memory.data_places[service.name]} <= {*places}:
                yield fault(
                    "CopyNotWhole",
                    f"the new task in {service.name} uses another data directory than the old "
                    "one, which had the only copy of some data",
                    "Keep the old directory, or add replicas before you change it.",
                )


def _faults_of_lost_data(
    memory: PollHistory, facts: ClusterAnalysis
) -> Iterator[DeploymentAssessment]:
    """Yield a fault for each voter that has stopped with the only copy of some data. The server may
    replace what is lost with an empty copy, and look healthy again."""
    for node in facts.observation.voters:
        names = memory.sole_copies.get(str(node.raft_id))
        if names and not (node.task or node.report):
            cause = f"{node.address} stopped while holding the only copy of {comma_list(names)}"
            yield fault(
                "DataLost", cause, "Restore the data from a backup and increase its replica count."
            )


def _fault_if_late(
    poll: PollState, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> DeploymentAssessment | None:
    """Return a fault if a node takes too long, and the version is to blame."""
    waits_for = poll.waits_for.rstrip(". ")
    excused = _awaits_end_of_outage(poll, observation, record, limits) or is_loading(
        poll.memory, observation.at
    )
    is_own = has_waited(poll.memory, observation.at, limits.node_seconds)
    if is_own and is_late(poll.memory, observation.at, limits) and not excused:
        facts = observation.facts
        none_answers = not observation.responding
        if none_answers and limits.managed and facts.capabilities.automatic_promotion:
            why = (
                "rolling back is unsafe because it would stop new tasks that may already be voters"
            )
            return fault(HELD, f"no node is responding, and {why}: {waits_for}")
        return fault(
            "NodeNotReplaced",
            f"node replacement timed out after {limits.node_seconds // 60} minutes "
            f"(deployment.node_minutes): {waits_for}",
            "Check the new task's logs. If it just needs more time, increase "
            "deployment.node_minutes.",
        )
    return None


def is_late(memory: PollHistory, now: float, limits: GuardSettings) -> bool:
    """Whether a node has taken longer than it may."""
    return now - memory.progress_at >= limits.node_seconds


def is_loading(memory: PollHistory, now: float) -> bool:
    """Whether a new node has lately been on its way. Stopped, it would only load again."""
    return memory.loading is not None and now - memory.loading.at < _LOADING_SECONDS


def awaits_spare(poll: PollState, observation: Observation) -> bool:
    """Whether all declared nodes are ready, and only the server's word keeps the next one."""
    first = next(
        (due_node for due_node in poll.due[:1] if due_node.rule is Rule.QUORUM_NEEDS_IT), None
    )
    node = observation.facts.observation.node(first.address) if first else None
    says_so = node and node.why_needed
    rolls_back = observation.record and observation.record.rolls_back
    return bool(says_so) and not (observation.facts.health.complaints or rolls_back)


def _awaits_end_of_outage(
    poll: PollState, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> bool:
    """Whether the deployment waits in an outage that says nothing against its version: no node
    answers at all, or the new ones do while our locks keep it from those that are down."""
    outage = find_static_outage(observation, limits)
    if not (outage and poll.memory.outage_is_unrelated) or record.rolls_back:
        return False
    if not observation.responding:
        return True
    return bool(outage.waiting) and all(
        node.report for node in new_nodes(observation, record, poll.memory)
    )


def _fault_if_past_deadline(
    poll: PollState, observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> DeploymentAssessment | None:
    """Return why it is held. The deadline says nothing about the version."""
    bakes = len(poll.memory.baked) + bool(poll.memory.baking_task)
    if poll.waited < poll.deadline + limits.bake_seconds * bakes:
        return None
    waits_for = row_of(poll.rule).at_deadline or poll.waits_for
    waits_for = waits_for.rstrip(". ")
    cause = f"the deployment timed out after {poll.deadline // 60} minutes: {waits_for}"
    error = FROZEN if is_frozen(observation, record) and not record.rolls_back else OVERDUE
    return fault(
        error,
        cause,
        "If the deployment just needs more time, increase deployment.deadline_minutes.",
    )


def why_held_version_fails(
    observation: Observation, record: DeploymentRecord, limits: GuardSettings
) -> str:
    """Say what speaks against a version that is held without a fault; empty: nothing. ECS gives it
    to each node that is lost meanwhile, and no execution judges that."""
    cluster = observation.facts.observation
    targets = deployment_ids(record.targets.values())
    tasks = {
        task.arn: task
        for service in observation.services
        if service.primary.id in targets
        for task in service.current
    }
    failures = [
        task.failure
        for task in tasks.values()
        if task.failure and counts_against(task.failure, record)
    ]
    if len(failures) >= failure_limit(cluster.desired):
        return f"{len(failures)} new tasks stopped (latest reason: {failures[-1].reason})"
    for node in cluster.nodes if observation.facts.health.healthy else ():
        task = tasks.get(str(node.task))
        is_due = (
            task and not limits.managed and observation.at - task.created >= limits.node_seconds
        )
        if (
            task
            and not node.report
            and (has_our_lock(node, observation.at) or (is_due and node.ready))
        ):
            return f"a new {cluster.noun} is not responding"
    return ""


def needs_new_tasks(observation: Observation) -> bool:
    """Whether a new task beside the wanted ones may vote, and has no lock. A rollback would stop
    it, which spends the tolerance. Nobody sees when a declared node joins."""
    cluster = observation.facts.observation
    if cluster.declared:
        return any(service.surges and service.outdated for service in observation.tasks)
    crowded = (service for service in observation.tasks if len(service.tasks) > service.desired)
    new = {task for service in crowded for task in service.current}
    return any(
        node.task in new and not has_our_lock(node, observation.at) for node in cluster.voters
    )


def is_frozen(observation: Observation, record: DeploymentRecord) -> bool:
    """Whether a freeze holds this deployment up."""
    return bool(observation.frozen) and not (
        record.ignores_freeze or record.ignores_alarms_and_freeze or Rule.FREEZE in record.skips
    )


def fault(error: str, cause: str, advice: str = "") -> DeploymentAssessment:
    """Return the assessment that stops a deployment."""
    return DeploymentAssessment(DeploymentDecision.DANGER, error, cause, advice)
