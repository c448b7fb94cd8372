"""Decides when a deployment or a rollback is complete, and ends its polls.

A move is ``at_rest`` if no membership change is under way, and ``whole`` if all voters are healthy
too. ``history.inherited`` lists the tasks that ran at the first poll. A service ``may_retire`` its
old nodes unless its new version is bad. A *serial* tool updates one service at a time.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    assess_deployment,
)
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.rules import Gate, Phase, Rule
from quorumshift_guard.decisions import copies, node_history, verdict
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import Completed
from quorumshift_guard.model.moves import Decision, Move
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import PollHistory, PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import find_unfinished_deployments, primary_by_service

_ECS_VISIBILITY_SECONDS = 5.0
"""How long ECS usually needs to show a change."""
_SUCCEEDED = DeploymentAssessment(DeploymentDecision.SUCCEEDED)
_FINAL_PHASES = {
    RecordStatus.SUCCEEDED: Phase.DEPLOYED,
    RecordStatus.ROLLING_BACK: Phase.ROLLING_BACK,
    RecordStatus.ROLLED_BACK: Phase.ROLLED_BACK,
    RecordStatus.HELD: Phase.HELD,
    RecordStatus.SUPERSEDED: Phase.SUPERSEDED,
}


def has_stragglers(
    observation: Observation,
    history: PollHistory,
    record: DeploymentRecord,
    settings: GuardSettings,
) -> bool:
    """Whether services that the rollback has missed must be sent back now.

    A serial tool may still be deploying the bad version. But it may also be deploying a fix, which
    will supersede the rollback in a moment. So the guard waits, unless a node is running twice.
    """
    is_allowed = (
        not record.started_externally
        or settings.roll_back_others
        or record.ended_by is EndedBy.REQUEST
    )
    if record.status is not RecordStatus.ROLLING_BACK or not is_allowed or observation.unlock:
        return False
    not_rolled_back = record.list_services_to_roll_back(observation.services)
    if not (
        stragglers := [
            service for service in not_rolled_back if not record.is_rollback_deployed(service)
        ]
    ):
        return False
    since = max(
        history.began, history.rolled_back_at, *(service.primary.at for service in stragglers)
    )
    has_twins = settings.build_transition_context(observation.services, observation.at).has_twins
    is_urgent = has_twins and any(service.has_overlapping_tasks for service in stragglers)
    return observation.at - since >= (_ECS_VISIBILITY_SECONDS if is_urgent else ECS_LAG_SECONDS / 2)


def nodes_are_done(
    observation: Observation,
    history: PollHistory,
    record: DeploymentRecord,
    settings: GuardSettings,
    move: Move,
    gate: Gate | None,
) -> bool:
    """Whether the nodes need nothing more from this execution.

    It doesn't wait for nodes that are down for another reason. A new version needs a quorum without
    them, but a rollback of static nodes can finish without one.
    """
    cluster = observation.analysis.observation
    if gate is None and move.is_fully_healthy:
        return True
    if (
        history.fault
        or cluster.unsupported
        or not _only_preexisting_nodes_are_down(observation, history, record)
    ):
        return False
    if history.down_since is not None:
        is_lasting = observation.at - history.down_since >= ECS_LAG_SECONDS
        return record.rolls_back and not settings.managed and is_lasting
    serves = gate is None and move.at_rest and not cluster.incomplete
    return serves and observation.at - history.steady_since >= ECS_LAG_SECONDS


def _only_preexisting_nodes_are_down(
    observation: Observation, history: PollHistory, record: DeploymentRecord
) -> bool:
    """Whether every node that's down is hung or cut off, in a task that predates this execution.
    Neither waiting nor a rollback would fix that."""
    new = () if record.rolls_back else node_history.new_nodes(observation, record, history)
    down = [
        node for node in observation.nodes if node.task not in {*observation.healthy_tasks, None}
    ]
    preexisting = observation.locked_tasks.intersection(history.inherited or ())
    if not down or any(len(service.tasks) != service.desired for service in observation.tasks):
        return False
    return all(
        node.task in preexisting and node not in new and not node.knows_leader for node in down
    )


def finish(
    observation: Observation, decision: Decision, record: DeploymentRecord, settings: GuardSettings
) -> Decision:
    """End the execution's polls, unless ECS or a final check isn't ready for that yet."""
    poll = decision.poll
    if waiting_poll := _wait_for_ecs(observation, poll, record, settings):
        return replace(decision, poll=waiting_poll)
    if move := _wait_for_final_checks(observation, poll.history, record, settings):
        return replace(
            decision, poll=replace(poll, waits_for=move.reason, rule=move.rule), move=move
        )
    # A plain restart has failed. No rollback can fix that, so hold until a fix is deployed.
    if record.has_nothing_to_undo:
        hold = verdict.build_fault(verdict.HELD, verdict.NOTHING_TO_UNDO)
        return Decision(replace(poll, assessment=hold), decision.state, Move(""))
    context = settings.build_transition_context(observation.services, observation.at)
    state = apply_event(decision.state, Completed(record.id, poll.history.baked), context).state
    poll = replace(_build_final_poll(poll, state.record or record), assessment=_SUCCEEDED)
    return Decision(poll, state, Move(""))


def _wait_for_ecs(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> PollState | None:
    """Return the poll to continue with while ECS still has old tasks, or ``None`` once they're
    gone.

    If the execution ended now, the reconciler would mistake them for a new deployment. The
    deployment is held if nobody updates the remaining services in time.
    """
    services = record.annotate_tasks(observation.tasks, observation.services)
    may_retire_by_service = {
        service.name: service.may_retire for service in services if service.outdated
    }
    if any(may_retire_by_service.values()):
        return poll
    stuck = {*may_retire_by_service}
    if record.rolls_back:
        stuck |= {*primary_by_service(record.list_services_to_roll_back(observation.services))}
    if stuck:
        seconds = ECS_LAG_SECONDS
        why = "ECS has not rolled back"
        if record.may_be_fix:
            seconds = settings.node_seconds
            why = "the fix has not been deployed to"
        if poll.at - poll.history.progress_at < seconds:
            return poll
        return replace(
            poll, assessment=verdict.build_fault(verdict.HELD, f"{why} {', '.join(sorted(stuck))}")
        )
    if find_unfinished_deployments(observation.services):
        history = replace(poll.history, progress_at=poll.at)
        return replace(poll, history=history, waits_for="ECS is stopping the last old tasks.")
    return None


def _wait_for_final_checks(
    observation: Observation,
    history: PollHistory,
    record: DeploymentRecord,
    settings: GuardSettings,
) -> Move | None:
    """Return the wait for the checks that normally precede a release, because none follows the last
    node: the copies of the data must agree, and a declared cluster must be able to spare a node."""
    if record.rolls_back:
        return None
    if settings.can_compare_data:
        if (
            comparison := copies.get_valid_comparison(history.copies, observation.analysis)
        ) is None:
            return copies.COMPARING
        rule = Rule.COPIES_DIFFER if comparison.odd else Rule.COPIES_UNKNOWN
        if not (comparison.allows_any_removal or rule in record.skips):
            return Move(comparison.sentence, rule=rule)
    refusals = [
        f"{node.address} {node.why_needed}." for node in observation.nodes if node.why_needed
    ]
    # If several nodes were replaced without an unlock, the cluster could spare a node before.
    could_spare = len(history.checked) > 1 and not observation.state.unlock
    if could_spare and len(refusals) >= quorum(observation.analysis.observation.desired):
        return Move(refusals[0], rule=Rule.QUORUM_NEEDS_IT)
    return None


def conclude_ended_record(
    observation: Observation, poll: PollState, record: DeploymentRecord
) -> PollState:
    """Return the last poll for a record that was ended by ECS, by the operator, or by an earlier
    attempt of the same Lambda invocation."""
    last = _build_final_poll(poll, record)
    match poll.phase, record.status:
        case Phase.ROLLING_BACK, RecordStatus.ROLLED_BACK:
            return replace(last, assessment=_SUCCEEDED)
        case Phase.ROLLING_BACK, RecordStatus.HELD:
            return replace(last, assessment=verdict.build_fault(verdict.HELD, record.message))
    return replace(last, assessment=assess_deployment(last, observation.analysis.policy))


def _build_final_poll(poll: PollState, record: DeploymentRecord) -> PollState:
    deployment = replace(record.to_deployment(), stages=poll.deployment.stages)
    return replace(
        poll, deployment=deployment, phase=_FINAL_PHASES[record.status], due=(), rule=None
    )
