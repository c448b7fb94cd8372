"""Defines the rules that delay a node's replacement. The manual explains each under the same name.

A rule for all nodes is a *gate*, and ``gates`` finds the first that applies. ``due_nodes`` then
evaluates that gate together with the per-node rules, in the order of the table.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Flag, auto
from typing import TYPE_CHECKING

from quorumshift.domain.deployment.approval import TRAFFIC, ApprovalPoint
from quorumshift.domain.rules import RISK_OF_SKIPPING_BAKE, Phase, Rule
from quorumshift.domain.text import and_list

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import Node
    from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
    from quorumshift_guard.decisions.gates import GateContext


class During(Flag):
    """When a gate applies. ``IDLE`` means that no execution is tracking a deployment."""

    IDLE = auto()
    DEPLOYMENT = auto()
    ROLLBACK = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The properties that every rule has."""

    risk: str = ""
    """The risk of ``resume --skip``, or an empty string if the rule can't be skipped."""
    undoes_swap: bool = False
    """A swap that has begun is undone. Otherwise it is finished."""
    until_deadline: bool = False
    """The wait doesn't count towards the node timeout. At the deadline, the deployment is held."""
    at_deadline: str = ""
    """The reason to report at the deadline, instead of the rule's sentence."""
    lets_fix_in: bool = False
    """The rule doesn't block a fix during an outage."""
    spares_broken: bool = False
    """The rule doesn't hold nodes that are broken or likely to fail."""
    judges_version: bool = False
    """The rule doesn't hold a broken node if a healthy new node has taken its place."""
    tasks_rest: bool = False
    """No task is expected to change meanwhile, so an invocation describes them only once."""
    is_slow: bool = False
    """The wait lasts minutes or more, so the guard polls less often, and ``plan`` shows it."""
    phase: Phase = Phase.REPLACING


@dataclass(frozen=True, slots=True, kw_only=True)
class ForAllNodes(Row):
    """A gate. ``sentence`` explains the wait, and is called only if ``holds`` is true."""

    holds: Callable[[GateContext], object]
    sentence: Callable[[GateContext], str]
    during: During = During.DEPLOYMENT


@dataclass(frozen=True, slots=True, kw_only=True)
class ForOneNode(Row):
    """A rule for one due node. ``wait_reasons`` explains the wait."""

    holds: Callable[[ReplacementPlanner, Node], object]


RULES: dict[Rule, Row] = {
    Rule.TWINS: ForOneNode(holds=lambda planner, _: planner.has_twins()),
    Rule.CLUSTER_UNKNOWN: ForOneNode(holds=lambda planner, _: not planner.known),
    Rule.SERVICE_MISSING: ForAllNodes(
        holds=lambda context: context.observation.missing_services,
        sentence=lambda context: (
            f"ECS service {and_list(context.observation.missing_services)} no longer exists."
        ),
        during=During.IDLE,
        undoes_swap=True,
    ),
    Rule.BAD_VERSION: ForAllNodes(
        holds=lambda context: context.poll.history.fault,
        sentence=lambda context: context.why_bad,
        during=During.DEPLOYMENT | During.ROLLBACK,
        undoes_swap=True,
        judges_version=True,
    ),
    Rule.UNLOCKED: ForAllNodes(
        holds=lambda context: context.nodes_left and context.unlock_text,
        sentence=lambda context: (
            f"{context.unlock_text} Run `quorumshift resume` to lock the voters again."
        ),
        during=During.DEPLOYMENT | During.ROLLBACK,
    ),
    Rule.HELD: ForAllNodes(
        holds=lambda context: context.held_deployment,
        sentence=lambda context: f"Deployment {context.held_deployment} is held.",
        during=During.IDLE,
        undoes_swap=True,
    ),
    Rule.NOT_FOLLOWED: ForAllNodes(
        holds=lambda context: context.why_not_followed,
        sentence=lambda context: context.why_not_followed,
        during=During.IDLE | During.DEPLOYMENT | During.ROLLBACK,
        undoes_swap=True,
    ),
    Rule.STABILISING: ForAllNodes(
        holds=lambda context: not context.is_stable,
        sentence=lambda _: "Waiting for the cluster to stabilize.",
        during=During.IDLE | During.DEPLOYMENT | During.ROLLBACK,
        risk="a node could be stopped right after an election, or while another node is flapping",
        lets_fix_in=True,
        tasks_rest=True,
    ),
    Rule.CHECKS: ForAllNodes(
        holds=lambda context: context.unchecked,
        sentence=lambda context: f"Running checks on {context.unchecked[0].address}.",
        during=During.DEPLOYMENT | During.ROLLBACK,
        risk="your [[checks]] will not run on the new nodes",
        lets_fix_in=True,
        judges_version=True,
    ),
    Rule.BAKING: ForAllNodes(
        holds=lambda context: context.why_baking,
        sentence=lambda context: context.why_baking,
        during=During.DEPLOYMENT | During.ROLLBACK,
        risk=RISK_OF_SKIPPING_BAKE,
        lets_fix_in=True,
        spares_broken=True,
        judges_version=True,
        tasks_rest=True,
        is_slow=True,
    ),
    Rule.PAUSED: ForAllNodes(
        holds=lambda context: context.nodes_left and context.paused_by,
        sentence=lambda context: (
            f"Paused by {context.paused_by}. Run `quorumshift resume` to continue."
        ),
        during=During.DEPLOYMENT | During.ROLLBACK,
        until_deadline=True,
        tasks_rest=True,
        is_slow=True,
    ),
    Rule.APPROVAL: ForAllNodes(
        holds=lambda context: context.nodes_left and context.unapproved,
        sentence=lambda context: (
            f"Waiting for `quorumshift approve` {describe_approval_point(context.unapproved[0])}."
        ),
        until_deadline=True,
        at_deadline="it was never approved",
        tasks_rest=True,
        is_slow=True,
        phase=Phase.WAITING_FOR_APPROVAL,
    ),
    Rule.FREEZE: ForAllNodes(
        holds=lambda context: context.nodes_left and context.is_frozen,
        sentence=lambda context: context.observation.freeze_reason,
        risk="nodes will be replaced during the freeze",
        until_deadline=True,
        lets_fix_in=True,
        tasks_rest=True,
        is_slow=True,
        phase=Phase.FROZEN,
    ),
    Rule.SNAPSHOT: ForAllNodes(
        holds=lambda context: context.nodes_left and context.why_no_snapshot,
        sentence=lambda context: f"Waiting for a snapshot: {context.why_no_snapshot}.",
        risk="you will have no snapshot from before this deployment",
        lets_fix_in=True,
        spares_broken=True,
        is_slow=True,
    ),
    Rule.PROTECTED_BY_OTHERS: ForOneNode(
        holds=lambda planner, node: planner.is_protected_by_others(node)
    ),
    Rule.ONE_AT_A_TIME: ForOneNode(holds=lambda planner, node: planner.is_behind_another(node)),
    Rule.SUCCESSOR_NOT_READY: ForOneNode(holds=lambda planner, node: planner.lacks_successor(node)),
    Rule.LOCKS_MISSING: ForOneNode(holds=lambda planner, node: planner.lacks_locks(node)),
    Rule.COPY_ALARM: ForOneNode(
        holds=lambda planner, node: planner.why_alarm_keeps(node),
        risk="a node with intact data could be replaced while another node's data is damaged",
    ),
    Rule.NO_ROOM: ForOneNode(
        holds=lambda planner, node: planner.why_no_room(node),
        risk="a node could be replaced while another node is out of storage",
    ),
    Rule.QUORUM_NEEDS_IT: ForOneNode(holds=lambda planner, node: planner.is_needed(node)),
    # These hold a step, and not a node: see ``copies`` and ``results``.
    Rule.COPIES_UNKNOWN: Row(
        risk=(
            "the only complete copy of the data could be lost, because the replicas were not "
            "checked for consistency"
        )
    ),
    Rule.COPIES_DIFFER: Row(risk="the only node that has every write could be replaced"),
    Rule.STEP_REFUSED: Row(),
    # These hold the start of a deployment for AWS's maintenance: see ``domain/maintenance``.
    Rule.DISABLED: Row(),
    Rule.BACKOFF: Row(),
}

GATES = {rule: row for rule, row in RULES.items() if isinstance(row, ForAllNodes)}
RISKS_OF_SKIPPING = {rule: row.risk for rule, row in RULES.items() if row.risk}
_NO_RULE = Row()


def row_of(rule: Rule | None) -> Row:
    """Return a rule's row, or the defaults if no rule holds."""
    return RULES[rule] if rule else _NO_RULE


def describe_approval_point(point: ApprovalPoint) -> str:
    """Say where a rolling deployment waits for this approval."""
    return (
        "before replacing the first node" if point is TRAFFIC else "after replacing the first node"
    )
