"""Makes one decision: an observation and the last poll go in, and the next actions come out.

A *gate* is a rule that holds all nodes, and a *fault* is a reason to stop the deployment. In a
*swap*, a successor gets its vote before the old member leaves. A move is ``at_rest`` if no
membership change is under way, and ``whole`` if all voters are healthy too.

Each step is a function in its own module. It takes the poll so far, and returns its result.
"""

from dataclasses import replace

from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.rules import Gate, Phase, Rule
from quorumshift.domain.text import and_list
from quorumshift.domain.upgrades import compare_releases
from quorumshift_guard.decisions import completion, evidence, labels, unblocking, verdict, waits
from quorumshift_guard.decisions.availability import why_no_quorum
from quorumshift_guard.decisions.change.follow import mark_superseded
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.decisions.choice import MoveChooser
from quorumshift_guard.decisions.gates import GateContext, approval_to_ask, closed_gates, find_gate
from quorumshift_guard.decisions.rescue import gate_against_rescue
from quorumshift_guard.decisions.rules import RULES, row_of
from quorumshift_guard.model.events import Observed
from quorumshift_guard.model.moves import Decision, Move
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import find_unfinished_deployments
from quorumshift_guard.model.state import GuardState


def decide(observation: Observation, last_poll: PollState, settings: GuardSettings) -> Decision:
    """Decide what to do for one observation: update the record, evaluate the new version, choose a
    move, and check for completion. ``last_poll`` has a deployment ID only within an execution."""
    poll = evidence.start_poll(observation, last_poll, settings)
    if not (observation.record and poll.deployment.id):
        return _decide_without_execution(observation, poll, settings)

    # PollDeployment follows a running record, and PollRollback one that is rolling back.
    expected_status = (
        RecordStatus.ROLLING_BACK if poll.phase is Phase.ROLLING_BACK else RecordStatus.RUNNING
    )
    state = observation.state
    record = observation.record
    if observation.later_record_id:
        record = mark_superseded(record, observation.later_record_id)
    elif record.status is expected_status:
        is_down = verdict.is_old_version_down(poll.history, observation, record)
        event = Observed(record.id, poll.history.targets, observation.unguardable_reason, is_down)
        old_release, new_release = compare_releases(observation.analysis.observation)
        context = replace(
            settings.build_transition_context(observation.services, observation.at),
            old_release=old_release,
            new_release=new_release,
        )
        state = apply_event(state, event, context).state
        record = state.record or record
    # If the record has just ended, the evidence must still explain why.
    poll = evidence.collect(observation, poll, replace(record, status=expected_status))
    if record.status is not expected_status:
        return Decision(
            completion.conclude_ended_record(observation, poll, record), state, Move("")
        )
    if pinned := [service.name for service in filter(state.needs_unpinning, observation.services)]:
        return _unpin(pinned, poll, state)

    poll = evidence.evaluate_version(
        observation, poll, record, settings, max(0.0, observation.at - last_poll.at)
    )
    poll, gate = find_gate(observation, poll, record, settings)
    move = MoveChooser(observation, poll, settings, record.skips).choose_for_execution(record, gate)
    poll = _add_wait_reason(observation, poll, settings, move, gate)
    poll = _add_stages(observation, poll, record)

    if _can_stop_now(observation, poll, move):
        return Decision(replace(poll, assessment=poll.history.fault), state, Move(move.reason))
    if completion.has_stragglers(observation, poll.history, record, settings):
        history = replace(poll.history, rolled_back_at=poll.at, progress_at=poll.at)
        return Decision(
            replace(poll, history=history), state, Move(move.reason), starts_rollback=True
        )
    if completion.nodes_are_done(observation, poll.history, record, settings, move, gate):
        return completion.finish(observation, Decision(poll, state, move), record, settings)
    return _add_check_or_approval(
        Decision(poll, state, move), GateContext(observation, poll, record), gate
    )


def _decide_without_execution(
    observation: Observation, poll: PollState, settings: GuardSettings
) -> Decision:
    """Decide for a reconciler. Once ECS has only one version left, that version must repair the
    cluster even if it has failed, so the record no longer matters."""
    record = observation.record
    has_mixed_versions = (
        find_unfinished_deployments(observation.services) or poll.history.outdated_count
    )
    unfinished = record if record and has_mixed_versions and not record.is_finished else None
    gate = next(closed_gates(GateContext(observation, poll, unfinished), skips=()), None)
    move = MoveChooser(observation, poll, settings, skips=()).choose(unfinished, gate)
    return Decision(
        _add_wait_reason(observation, poll, settings, move, gate), observation.state, move
    )


def _unpin(names: list[str], poll: PollState, state: GuardState) -> Decision:
    """Redeploy these services with the team's tags instead of a rollback's pinned digests."""
    other_targets = {
        name: target for name, target in poll.history.targets.items() if name not in names
    }
    why = f"Redeploying {and_list(names)} with the image that the tag now points to."
    poll = replace(poll, history=replace(poll.history, targets=other_targets), waits_for=why)
    return Decision(poll, state, Move(why), services_to_unpin=tuple(names))


def _can_stop_now(observation: Observation, poll: PollState, move: Move) -> bool:
    """Whether a fault ends the polls now.

    A rollback stops any new voter without a lock, so a swap gets a minute to be undone first. That
    can't happen in an unsupported cluster, where waiting would only let duplicate nodes serve.
    """
    is_stuck = bool(observation.analysis.observation.unsupported) and move.step is None
    is_overdue = poll.at - poll.history.fault_at >= ECS_LAG_SECONDS
    return poll.history.fault is not None and (move.at_rest or is_stuck or is_overdue)


def _add_check_or_approval(decision: Decision, context: GateContext, gate: Gate | None) -> Decision:
    """Add the check to run, or the approval to request, that would open the gate."""
    if gate is None:
        return decision
    if gate.rule is Rule.CHECKS:
        return replace(decision, node_to_check=context.unchecked[0])
    if context.poll.outage and context.poll.history.outage_is_unrelated:
        # A fix passes most gates during an outage, so look for one that still blocks it.
        gate = gate_against_rescue(context) or gate
    if gate.rule is Rule.APPROVAL:
        return replace(decision, approval_to_request=approval_to_ask(context))
    return decision


def _add_wait_reason(
    observation: Observation,
    poll: PollState,
    settings: GuardSettings,
    move: Move,
    gate: Gate | None,
) -> PollState:
    """Add what the next step is waiting for, and the rule that best explains it."""
    rule = move.rule or next((node.rule for node in move.due), None)
    if not (rule or move.step or move.due) and waits.list_services_awaiting_placement(
        poll, observation
    ):
        rule = Rule.SUCCESSOR_NOT_READY
    if gate and (RULES[gate.rule].undoes_swap or move.is_fully_healthy):
        rule = gate.rule
    why = gate.why if gate and move.is_fully_healthy else move.reason
    if not (move.step or observation.analysis.observation.unsupported):
        why = why_no_quorum(observation, settings) or why
    return replace(
        poll,
        waits_for=why,
        rule=rule,
        due=move.due,
        outage=unblocking.is_outage(observation, poll.history),
        unblock=unblocking.advise_unblocking(observation, poll.history, gate, move),
    )


def _add_stages(observation: Observation, poll: PollState, record: DeploymentRecord) -> PollState:
    """Add the deployment's phase and each node's replacement status to the poll."""
    baking_task = "" if Rule.BAKING in record.skips else poll.history.baking_task
    phase = Phase.BAKING if baking_task else row_of(poll.rule).phase
    if record.status is RecordStatus.ROLLING_BACK:
        phase = Phase.ROLLING_BACK
    stages = labels.build_stages(observation, record, poll, baking_task)
    return replace(poll, deployment=replace(record.to_deployment(), stages=stages), phase=phase)
