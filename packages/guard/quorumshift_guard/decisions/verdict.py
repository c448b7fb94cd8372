"""Decides whether the new version is bad, from the evidence that ``node_history`` records.

A *fault* is an assessment that stops the deployment, leading to a rollback or a hold.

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

from collections.abc import Iterator

from quorumshift.domain.cluster.server_problems import explain_failed_server
from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    describe_failed_server,
    failure_limit,
    find_version_fault,
)
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.handover.locks import has_our_lock
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import and_list, comma_list
from quorumshift.domain.upgrades import compare_releases
from quorumshift_guard.decisions.availability import find_static_outage
from quorumshift_guard.decisions.change.irreversible import why_ecs_could_undo_conversion
from quorumshift_guard.decisions.copies import get_valid_comparison
from quorumshift_guard.decisions.node_history import (
    list_cluster_alarms,
    new_nodes,
    why_locks_run_out,
)
from quorumshift_guard.decisions.outage import (
    LASTING_SECONDS,
)
from quorumshift_guard.decisions.rules import row_of
from quorumshift_guard.decisions.waits import counts_against_version, has_waited
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import (
    PollHistory,
    PollState,
)
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import deployment_ids, select_services, why_twins

HELD = "DeploymentHeld"
FROZEN = "DeploymentsFrozen"
TWINS = "TwinsStarted"
LOCKS_RUN_OUT = "LocksRunOut"
OVERDUE = "DeadlinePassed"
CLUSTER_WIDE_ERRORS = ("AlarmRang", "ClusterInDanger")
"""The errors that name no task."""
NOTHING_TO_UNDO = "the version did not change, so there is nothing to roll back to"
ELECTION_LIMIT = 3
"""This many elections during one node's replacement or bake fail the deployment."""
SETBACK_LIMIT = 2
"""This many restarts of the bake fail the deployment. A server that restarts inside its task leaves
no stopped task, so this is the only sign of it unless it reports ``restarts``."""
_LOADING_SECONDS = 120.0
"""How long a node counts as loading after its last progress. Applying a snapshot can take a
while."""
_RENEWAL_SECONDS = 180.0
"""How long a lock may stay close to expiry, which gives two polls time to renew it. It may just
have been set with a shorter duration."""
_READ_LOG = "Read the task's logs, then fix the image and deploy again."


def is_old_version_down(
    history: PollHistory, observation: Observation, record: DeploymentRecord
) -> bool:
    """Whether the cluster is in an outage on the version that a rollback would return to.

    If no node responds, the guard's own network may be at fault. That only counts once the operator
    has confirmed the outage by unlocking nodes.
    """
    if not history.outage_is_unrelated or history.down_since is None:
        return False
    # If an unfinished deployment has left another version's tasks, those may be the cause.
    has_other_version = record.has_leftovers_of_other_version(observation.services)
    is_reachable = bool(observation.responding)
    is_confirmed = is_reachable and observation.at - history.down_since >= LASTING_SECONDS
    return not has_other_version and (is_confirmed or observation.unlock is not None)


def find_fault(
    poll: PollState, observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> DeploymentAssessment | None:
    """Return the fault that stops the deployment or its rollback, if any. While the operator has
    unlocked nodes, only the deadline applies."""
    if observation.unlock:
        return _check_deadline(poll, observation, record, settings)
    if record.status is not RecordStatus.RUNNING:
        # The version is already being rolled back, but the rollback's own tasks may fail.
        version_fault = find_version_fault(poll)
    else:
        # An irreversible version that has every node can only be finished, once it has baked.
        is_final = record.is_past_rollback(observation.services) and not poll.history.baking_task
        version_fault = (
            None
            if is_final
            else next(_find_version_faults(poll, observation, record, settings), None)
        )
    return (
        version_fault
        or _check_node_timeout(poll, observation, record, settings)
        or _check_deadline(poll, observation, record, settings)
    )


def _find_version_faults(
    poll: PollState, observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> Iterator[DeploymentAssessment]:
    """Yield the reasons to stop the deployment, in priority order. Only the first is reported."""
    history = poll.history
    analysis = observation.analysis
    since = history.unsupported_since
    stays_unsupported = (
        since is not None and observation.at - since >= analysis.policy.stabilisation_seconds
    )
    if (
        (stays_unsupported or record.unguardable_reason)
        and not settings.managed
        and (twins := why_twins(observation.tasks))
    ):
        yield build_fault(
            TWINS,
            twins,
            "Set minimumHealthyPercent to 0 and maximumPercent to 100 in your service definition.",
        )
    if record.unguardable_reason:
        yield build_fault("DeploymentRefused", record.unguardable_reason)
    context = settings.build_transition_context(observation.services, observation.at)
    if why := why_ecs_could_undo_conversion(record, context):
        yield build_fault("DeploymentRefused", why)
    if record.repeats:
        yield build_fault(
            HELD,
            f"this version was already rolled back {record.repeats} times, so the guard will not "
            "deploy it to any node",
        )
    # A version that has failed before must first be retried in a service where it failed.
    failed_in_other_services = record.failed_in and record.own_targets.keys().isdisjoint(
        record.failed_in
    )
    if failed_in_other_services and poll.waited >= ECS_LAG_SECONDS and history.down_since is None:
        service_names = and_list(record.failed_in)
        yield build_fault(
            HELD,
            f"this version failed or was stopped in {service_names}, so the guard will not "
            "deploy it to other services",
        )
    if settings.managed:
        yield from _find_lost_data_faults(history, analysis)
    if common_fault := find_version_fault(poll):
        yield common_fault
    targets = (
        record.targets if record.rolls_back else record.find_targets_to_assess(observation.services)
    )
    for service in select_services(observation.services, targets):
        if why := service.why_failed(targets[service.name].id):
            cause = f"ECS marked the deployment of {service.name} as failed: {why}"
            yield build_fault("RolloutFailed", cause, "If the image is the cause, fix it.")
    if stays_unsupported:
        yield build_fault("ClusterUnsupported", " ".join(analysis.observation.unsupported))
    # The remaining faults don't apply if this deployment is itself reverting to the good version.
    if not record.has_rollback_target(observation.services):
        return
    releases = compare_releases(analysis.observation, new_nodes(observation, record, history))
    upgrades = settings.irreversible_upgrades
    if upgrades and (skipped := upgrades.explain_skipped_minor(*releases)):
        yield build_fault("ClusterUnsupported", skipped)
    yield from _find_new_node_faults(poll, observation, record)
    yield from _find_moved_data_faults(history, observation)
    yield from _find_replica_faults(history, observation, record)
    is_renewal_refused = (
        history.renewal_overdue_since is not None
        and observation.at - history.renewal_overdue_since >= _RENEWAL_SECONDS
    )
    if (
        is_renewal_refused
        and settings.roll_back_others is not False
        and (why := why_locks_run_out(observation))
    ):
        yield build_fault(LOCKS_RUN_OUT, why)


def _find_new_node_faults(
    poll: PollState, observation: Observation, record: DeploymentRecord
) -> Iterator[DeploymentAssessment]:
    """Yield the crashes, hangs, alarms and elections that count against the new version."""
    history = poll.history
    analysis = observation.analysis
    service_of_task = {
        task.arn: service.name for service in observation.services for task in service.tasks
    }
    for failure in poll.failures:
        if failure.task in history.voted or failure.task in _find_stopped_voter_tasks(observation):
            code = "" if failure.exit_code is None else f", exit code {failure.exit_code}"
            where = (
                f" in {service_of_task[failure.task]}" if failure.task in service_of_task else ""
            )
            milestone = "became ready" if analysis.observation.declared else "became a voter"
            cause = f"a new task{where} stopped after it {milestone}: {failure.reason}{code}"
            yield build_fault("VoterCrashed", cause, _READ_LOG)
    is_rollback = record.rolls_back or record.ignores_alarms_and_freeze
    new = new_nodes(observation, record, history)
    if not is_rollback and (why := explain_failed_server(new, analysis.observation)):
        yield describe_failed_server(why)
    for node in new:
        period = history.unhealthy_periods.get(str(node.task))
        if period and period.seconds >= analysis.policy.settle_deadline_seconds:
            why = analysis.health.complaints.get(node.address) or "is not following a leader"
            cause = f"the new {analysis.observation.noun} {node.address} was unhealthy for"
            yield build_fault(
                "VoterUnhealthy", f"{cause} {period.seconds:.0f} s because it {why}", _READ_LOG
            )
    if history.bake and history.bake.setbacks >= SETBACK_LIMIT:
        baking = (node.address for node in observation.nodes_of([history.bake.task]))
        address = next(baking, "")
        subject = (
            f"the new {analysis.observation.noun} {address}" if address else "the first new voter"
        )
        cause = f"{subject} became unhealthy or lost leadership twice during the bake"
        yield build_fault("VoterUnhealthy", cause, _READ_LOG)
    earlier = history.earlier_alarms
    if earlier is not None and (raised := {*list_cluster_alarms(analysis)} - {*earlier}):
        cause = f"the cluster raised an alarm after the new version joined: {min(raised)}"
        yield build_fault(
            "ClusterInDanger", cause, "Deploy again when `quorumshift verify` passes."
        )
    if len(history.elections) >= ELECTION_LIMIT:
        seconds = observation.at - history.elections[0]
        cause = (
            f"after the new version joined, the cluster had {ELECTION_LIMIT} leader elections in"
        )
        yield build_fault("ClusterInDanger", f"{cause} {seconds:.0f} s", _READ_LOG)


def _find_stopped_voter_tasks(observation: Observation) -> set[str]:
    """Return the tasks that were voters when they stopped, even if no poll saw them voting."""
    dead = {node.address for node in observation.analysis.observation.voters if not node.task}
    latest_task_by_address = {task.address: task.arn for task in observation.all_tasks}
    return {latest_task_by_address[address] for address in dead & latest_task_by_address.keys()}


def _find_replica_faults(
    history: PollHistory, observation: Observation, record: DeploymentRecord
) -> Iterator[DeploymentAssessment]:
    """Yield a fault if a new node is out of storage, or the members' data differs. A difference
    holds the deployment if it leaves no outdated node safe to replace."""
    new = new_nodes(observation, record, history)
    for node in new:
        # Don't blame the version if the cluster had an alarm before it joined.
        if node.report and node.report.no_space_reason and not history.earlier_alarms:
            cause = f"the new node {node.address} {node.report.no_space_reason}"
            yield build_fault("CopyNotWhole", cause, "Give the new version more storage.")
    comparison = get_valid_comparison(history.copies, observation.analysis)
    if not (history.copies and comparison and comparison.odd) or Rule.COPIES_DIFFER in record.skips:
        return
    # ``odd`` members' data differs. Don't blame the version for one that already differed before.
    new_addresses = [node.address for node in new if node.raft_id not in history.copies.odd_before]
    if why := comparison.explain_version_fault(new_addresses):
        yield build_fault("CopyNotWhole", why.removesuffix("."))
    outdated = observation.outdated
    if not any(
        node.task in outdated and comparison.can_spare(node.address)
        for node in observation.analysis.health.healthy
    ):
        yield build_fault(HELD, comparison.sentence.removesuffix("."))


def _find_moved_data_faults(
    history: PollHistory, observation: Observation
) -> Iterator[DeploymentAssessment]:
    """Yield a fault for each new node that doesn't use the directory with its unreplicated data."""
    for service in observation.tasks_in(history.data_places):
        for node in observation.nodes_of(service.current):
            places = node.report.data_places if node.report else ()
            if places and not {*history.data_places[service.name]} <= {*places}:
                yield build_fault(
                    "CopyNotWhole",
                    f"the new task in {service.name} uses another data directory than the old "
                    "one, which had the only copy of some data",
                    "Keep the old directory, or add replicas before you change it.",
                )


def _find_lost_data_faults(
    history: PollHistory, analysis: ClusterAnalysis
) -> Iterator[DeploymentAssessment]:
    """Yield a fault for each voter that has stopped with the only copy of some data. The server may
    replace what is lost with an empty copy, and look healthy again."""
    for node in analysis.observation.voters:
        names = history.sole_copies.get(str(node.raft_id))
        if names and not (node.task or node.report):
            cause = f"{node.address} stopped while holding the only copy of {comma_list(names)}"
            yield build_fault(
                "DataLost", cause, "Restore the data from a backup and increase its replica count."
            )


def _check_node_timeout(
    poll: PollState, observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> DeploymentAssessment | None:
    """Return a fault if a node takes too long, and the version is to blame."""
    waits_for = poll.waits_for.rstrip(". ")
    excused = _awaits_end_of_outage(poll, observation, record, settings) or is_loading(
        poll.history, observation.at
    )
    is_caused_by_version = has_waited(poll.history, observation.at, settings.node_seconds)
    if is_caused_by_version and is_late(poll.history, observation.at, settings) and not excused:
        analysis = observation.analysis
        none_answers = not observation.responding
        if none_answers and settings.managed and analysis.capabilities.automatic_promotion:
            why = (
                "rolling back is unsafe because it would stop new tasks that may already be voters"
            )
            return build_fault(HELD, f"no node is responding, and {why}: {waits_for}")
        return build_fault(
            "NodeNotReplaced",
            f"node replacement timed out after {settings.node_seconds // 60} minutes "
            f"(deployment.node_minutes): {waits_for}",
            "Check the new task's logs. If it just needs more time, increase "
            "deployment.node_minutes.",
        )
    return None


def is_late(history: PollHistory, now: float, settings: GuardSettings) -> bool:
    """Whether the node timeout has passed since the deployment last made progress."""
    return now - history.progress_at >= settings.node_seconds


def is_loading(history: PollHistory, now: float) -> bool:
    """Whether a new node has recently made progress in loading. Stopping it would only restart the
    load."""
    return history.loading is not None and now - history.loading.at < _LOADING_SECONDS


def awaits_spare(poll: PollState, observation: Observation) -> bool:
    """Whether all declared nodes are ready, and the deployment waits only because the server
    reports the next node as unsafe to stop. Never true in a rollback."""
    first_due = next(
        (due_node for due_node in poll.due[:1] if due_node.rule is Rule.QUORUM_NEEDS_IT), None
    )
    node = observation.analysis.observation.node(first_due.address) if first_due else None
    why_needed = node and node.why_needed
    rolls_back = observation.record and observation.record.rolls_back
    return bool(why_needed) and not (observation.analysis.health.complaints or rolls_back)


def _awaits_end_of_outage(
    poll: PollState, observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> bool:
    """Whether the deployment is waiting in an outage that its version didn't cause. Either no node
    responds, or the new nodes respond while the broken old nodes are still locked."""
    outage = find_static_outage(observation, settings)
    if not (outage and poll.history.outage_is_unrelated) or record.rolls_back:
        return False
    if not observation.responding:
        return True
    return bool(outage.waiting) and all(
        node.report for node in new_nodes(observation, record, poll.history)
    )


def _check_deadline(
    poll: PollState, observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> DeploymentAssessment | None:
    """Return a fault if the deadline, extended by each bake, has passed. This only holds the
    deployment, because a timeout isn't evidence against the version."""
    bakes = len(poll.history.baked) + (1 if poll.history.baking_task else 0)
    if poll.waited < poll.deadline + settings.bake_seconds * bakes:
        return None
    waits_for = row_of(poll.rule).at_deadline or poll.waits_for
    waits_for = waits_for.rstrip(". ")
    cause = f"the deployment timed out after {poll.deadline // 60} minutes: {waits_for}"
    error = FROZEN if is_frozen(observation, record) and not record.rolls_back else OVERDUE
    return build_fault(
        error,
        cause,
        "If the deployment just needs more time, increase deployment.deadline_minutes.",
    )


def why_held_version_fails(
    observation: Observation, record: DeploymentRecord, settings: GuardSettings
) -> str:
    """Return evidence against a version that was held without a fault, or an empty string.

    ECS starts that version on any node that's lost during the hold, and no execution evaluates it.
    """
    cluster = observation.analysis.observation
    targets = deployment_ids(record.targets.values())
    tasks = {
        task.arn: task
        for service in observation.services
        if service.primary.id in targets
        for task in service.primary_tasks
    }
    failures = [
        task.failure
        for task in tasks.values()
        if task.failure and counts_against_version(task.failure, record)
    ]
    if len(failures) >= failure_limit(cluster.desired):
        return f"{len(failures)} new tasks stopped (latest reason: {failures[-1].reason})"
    if not observation.analysis.health.healthy:
        return ""
    for node in cluster.nodes:
        task = tasks.get(str(node.task))
        is_overdue = (
            task and not settings.managed and observation.at - task.created >= settings.node_seconds
        )
        # A locked node has responded before. An unlocked one may still be starting.
        if (
            task
            and not node.report
            and (has_our_lock(node, observation.at) or (is_overdue and node.ready))
        ):
            return f"a new {cluster.noun} is not responding"
    return ""


def needs_new_tasks(observation: Observation) -> bool:
    """Whether an unlocked new task beyond the desired count may be a voter. A rollback would stop
    it, using up the failure tolerance. The guard can't see a declared node join, so any surge
    counts there."""
    cluster = observation.analysis.observation
    if cluster.declared:
        return any(service.surges and service.outdated for service in observation.tasks)
    crowded = (service for service in observation.tasks if len(service.tasks) > service.desired)
    new = {task for service in crowded for task in service.current}
    return any(
        node.task in new and not has_our_lock(node, observation.at) for node in cluster.voters
    )


def is_frozen(observation: Observation, record: DeploymentRecord) -> bool:
    """Whether a freeze holds this deployment up."""
    return bool(observation.freeze_reason) and not (
        record.ignores_freeze or record.ignores_alarms_and_freeze or Rule.FREEZE in record.skips
    )


def build_fault(error: str, cause: str, advice: str = "") -> DeploymentAssessment:
    """Return the assessment that stops a deployment."""
    return DeploymentAssessment(DeploymentDecision.DANGER, error, cause, advice)
