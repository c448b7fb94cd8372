"""Finds the command that unblocks a deployment while the cluster rejects writes.

This covers the cases that depend on what the execution is waiting for. ``advice`` covers a lost
quorum, which a single observation shows.

If one node of a declared server is down or restarting and none of the others is ready, a failover
may still be in progress, or the new node may be loading its data. The guard therefore waits three
minutes before it suggests ``unlock``.
"""

from quorumshift.domain.cluster.health import describe_server_alarms
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions.outage import LASTING_SECONDS
from quorumshift_guard.decisions.problem_nodes import list_blocking_nodes
from quorumshift_guard.decisions.rules import RISKS_OF_SKIPPING
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.poll_state import PollHistory

RESTART_SECONDS = 180.0
"""How long one node's restart may explain why no declared node is ready."""
READ_LOGS = "check the node logs, because no node is ready and a failover may have failed"
_COMMANDS = {
    Rule.PAUSED: "run `quorumshift resume`",
    Rule.APPROVAL: "run `quorumshift approve`",
    **{
        rule: f"run `quorumshift resume --skip {rule}` (risk: {risk})"
        for rule, risk in RISKS_OF_SKIPPING.items()
        if rule not in (Rule.STABILISING, Rule.CHECKS)  # these end before anyone could react
    },
}


def is_outage(observation: Observation, history: PollHistory) -> bool:
    """Whether the cluster rejects writes, or has been down for longer than an election takes."""
    now = observation.at
    is_down = now - (history.down_since or now) >= LASTING_SECONDS
    return (
        is_down
        or stays_unready(history, now)
        or bool(describe_server_alarms(observation.analysis.observation))
    )


def stays_unready(history: PollHistory, now: float) -> bool:
    """Whether no declared node has been ready for longer than a restart takes."""
    return now - (history.none_ready_since or now) >= RESTART_SECONDS


def advise_unblocking(
    observation: Observation, history: PollHistory, gate: Gate | None, move: Move
) -> str:
    """Return how to unblock the deployment, or an empty string if it isn't prolonging an outage."""
    if stays_unready(history, observation.at):
        # The new node may only be loading its data, so ``nextCommand`` must not offer this.
        unlocks = (
            f". If this deployment is the fix, `unlock {name}` lets it replace the next node"
            for name in list_blocking_nodes(observation)
        )
        return READ_LOGS + next(unlocks, "")
    # A pending data comparison (``compare``) needs no help from the operator.
    if not (move.due and describe_server_alarms(observation.analysis.observation)) or move.compare:
        return ""
    rule = gate.rule if gate else move.rule or move.due[0].rule
    if rule not in _COMMANDS:
        return ""
    return f"the cluster is rejecting writes, so if this deployment is the fix, {_COMMANDS[rule]}"
