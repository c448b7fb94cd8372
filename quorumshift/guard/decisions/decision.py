"""Makes one decision: an observation and the last poll go in, and the next actions come out.

Each step is a function in its own module. It takes the poll so far, and returns its result.
"""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.rules import Gate, Phase, Rule
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions import completion, evidence, labels, unblocking, verdict, waits
from quorumshift.guard.decisions.availability import why_no_quorum
from quorumshift.guard.decisions.change.follow import superseded
from quorumshift.guard.decisions.change.transitions import advance
from quorumshift.guard.decisions.choice import Chooser
from quorumshift.guard.decisions.gates import GateContext, approval_to_ask, closed_gates, find_gate
from quorumshift.guard.decisions.rescue import gate_against_rescue
from quorumshift.guard.decisions.rules import RULES, row_of
from quorumshift.guard.model.events import Observed
from quorumshift.guard.model.moves import Decision, Move
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.poll_state import PollState
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import find_unfinished_deployments
from quorumshift.guard.model.state import GuardState


def decide(observation: Observation, last: PollState, limits: GuardSettings) -> Decision:
    """Return what to do now. ``last`` names a deployment if an execution is following one."""
    poll = evidence.start_poll(observation, last, limits)
    if not (observation.record and poll.deployment.id):
        return _without_execution(observation, poll, limits)

    # PollDeployment follows a running record, and PollRollback one that has turned around.
    followed = (
        RecordStatus.ROLLING_BACK if poll.phase is Phase.ROLLING_BACK else RecordStatus.RUNNING
    )
    state = observation.state
    record = observation.record
    if observation.later:
        record = superseded(record, observation.later)
    elif record.status is followed:
        is_down = verdict.is_old_version_down(poll.memory, observation, record)
        event = Observed(record.id, poll.memory.targets, observation.unfit, is_down)
        state = advance(state, event, limits.situation(observation.services, observation.at)).state
        record = state.record or record
    # If the record has just ended, the evidence must still explain why.
    poll = evidence.collect(observation, poll, replace(record, status=followed))
    if record.status is not followed:
        return Decision(completion.ended_elsewhere(observation, poll, record), state, Move(""))
    if pinned := [service.name for service in filter(state.asks_for_tag, observation.services)]:
        return _unpin(pinned, poll, state)

    poll = evidence.judge(observation, poll, record, limits, max(0.0, observation.at - last.at))
    poll, gate = find_gate(observation, poll, record, limits)
    move = Chooser(observation, poll, limits, record.skips).for_execution(record, gate)
    poll = _with_wait(observation, poll, limits, move, gate)
    poll = _with_stages(observation, poll, record)

    if _can_stop_now(observation, poll, move):
        return Decision(replace(poll, assessment=poll.memory.fault), state, Move(move.reason))
    if completion.has_stragglers(observation, poll.memory, record, limits):
        memory = replace(poll.memory, rolled_back_at=poll.at, progress_at=poll.at)
        return Decision(
            replace(poll, memory=memory), state, Move(move.reason), starts_rollback=True
        )
    if completion.nodes_are_done(observation, poll.memory, record, limits, move, gate):
        return completion.finish(observation, Decision(poll, state, move), record, limits)
    return _with_prompts(Decision(poll, state, move), GateContext(observation, poll, record), gate)


def _without_execution(
    observation: Observation, poll: PollState, limits: GuardSettings
) -> Decision:
    """Decide for a reconciler. Once ECS has only one version left, that version must repair the
    cluster even if it has failed, so the record no longer matters."""
    record = observation.record
    is_mixed = find_unfinished_deployments(observation.services) or poll.memory.left
    unfinished = record if record and is_mixed and not record.is_finished else None
    gate = next(closed_gates(GateContext(observation, poll, unfinished), ()), None)
    move = Chooser(observation, poll, limits, ()).choose(unfinished, gate)
    return Decision(_with_wait(observation, poll, limits, move, gate), observation.state, move)


def _unpin(names: list[str], poll: PollState, state: GuardState) -> Decision:
    """Redeploy these services with the team's tags instead of a rollback's pinned digests."""
    shown = {name: target for name, target in poll.memory.targets.items() if name not in names}
    why = f"Redeploying {and_list(names)} with the image that the tag now points to."
    poll = replace(poll, memory=replace(poll.memory, targets=shown), waits_for=why)
    return Decision(poll, state, Move(why), unpins=tuple(names))


def _can_stop_now(observation: Observation, poll: PollState, move: Move) -> bool:
    """Whether a fault ends the polls now.

    A rollback stops any new voter without a lock, so a swap gets a minute to be undone first. That
    can't happen in an unsupported cluster, where waiting would only let duplicate nodes serve.
    """
    is_stuck = bool(observation.facts.observation.unsupported) and move.step is None
    is_overdue = poll.at - poll.memory.fault_at >= LAG_SECONDS
    return poll.memory.fault is not None and (move.at_rest or is_stuck or is_overdue)


def _with_prompts(decision: Decision, progress: GateContext, gate: Gate | None) -> Decision:
    """Add the check to run, or the approval to request, that would open the gate."""
    if gate is None:
        return decision
    if gate.rule is Rule.CHECKS:
        return replace(decision, check=progress.unchecked[0])
    if progress.poll.outage and progress.poll.memory.outage_is_unrelated:
        gate = gate_against_rescue(progress) or gate
    if gate.rule is Rule.APPROVAL:
        return replace(decision, ask=approval_to_ask(progress))
    return decision


def _with_wait(
    observation: Observation, poll: PollState, limits: GuardSettings, move: Move, gate: Gate | None
) -> PollState:
    """Add what the next step is waiting for, and the rule that best explains it."""
    rule = move.rule or next((node.rule for node in move.due), None)
    if not (rule or move.step or move.due) and waits.unplaced(poll, observation):
        rule = Rule.SUCCESSOR_NOT_READY
    if gate and (RULES[gate.rule].undoes_swap or move.whole):
        rule = gate.rule
    why = gate.why if gate and move.whole else move.reason
    if not (move.step or observation.facts.observation.unsupported):
        why = why_no_quorum(observation, limits) or why
    return replace(
        poll,
        waits_for=why,
        rule=rule,
        due=move.due,
        outage=unblocking.is_outage(observation, poll.memory),
        unblock=unblocking.advice(observation, poll.memory, gate, move),
    )


def _with_stages(observation: Observation, poll: PollState, record: DeploymentRecord) -> PollState:
    """Add the phase, and how far each node's replacement is."""
    baking = "" if Rule.BAKING in record.skips else poll.memory.baking_task
    phase = Phase.BAKING if baking else row_of(poll.rule).phase
    if record.status is RecordStatus.ROLLING_BACK:
        phase = Phase.ROLLING_BACK
    stages = labels.stages(observation, record, poll, baking)
    return replace(poll, deployment=replace(record.deployment(), stages=stages), phase=phase)
