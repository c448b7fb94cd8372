"""The table of the rules that make a due node wait. The manual explains each by the same name.

A rule for all nodes is a *gate*: ``gates`` finds the first one that holds. ``nodes`` then asks the
rules for one node, and has the gate's turn among them. The order of the rows is that order.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Flag, auto
from typing import TYPE_CHECKING

from quorumshift.domain.deployment.approval import TRAFFIC, ApprovalPoint
from quorumshift.domain.rules import Phase, Rule
from quorumshift.domain.text import and_list

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import Node
    from quorumshift.guard.decisions.due_nodes import ReplacementPlanner
    from quorumshift.guard.decisions.gates import GateContext


class During(Flag):
    """When a gate is asked. ``IDLE``: no execution follows a deployment."""

    IDLE = auto()
    DEPLOYMENT = auto()
    ROLLBACK = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """What is known of every rule."""

    risk: str = ""
    """What ``resume --skip`` risks. Empty: the rule cannot be skipped."""
    undoes_swap: bool = False
    """A swap that has begun is undone. Otherwise it is finished."""
    until_deadline: bool = False
    """Its wait counts against no node's time. Only the deadline ends it, with a hold."""
    at_deadline: str = ""
    """What that hold says in place of the rule's sentence."""
    lets_fix_in: bool = False
    """It does not hold the fix of an outage."""
    spares_broken: bool = False
    """It holds no node that is broken, or likely to fail."""
    judges_version: bool = False
    """It holds no broken node whose place a healthy new one has taken."""
    tasks_rest: bool = False
    """No task is expected to change meanwhile, so an invocation describes them only once."""
    is_slow: bool = False
    """It lasts minutes or more, so the polls come less often, and ``plan`` shows it."""
    phase: Phase = Phase.REPLACING


@dataclass(frozen=True, slots=True, kw_only=True)
class ForAllNodes(Row):
    """A gate. ``sentence`` is asked only if it ``holds``."""

    holds: Callable[[GateContext], object]
    sentence: Callable[[GateContext], str]
    during: During = During.DEPLOYMENT


@dataclass(frozen=True, slots=True, kw_only=True)
class ForOneNode(Row):
    """A rule for one due node. Its sentence is what the cluster lacks, which ``nodes`` words."""

    holds: Callable[[ReplacementPlanner, Node], object]


RULES: dict[Rule, Row] = {
    Rule.TWINS: ForOneNode(holds=lambda cluster, _: cluster.has_twins()),
    Rule.CLUSTER_UNKNOWN: ForOneNode(holds=lambda cluster, _: not cluster.known),
    Rule.SERVICE_MISSING: ForAllNodes(
        holds=lambda progress: progress.observation.missing,
        sentence=lambda progress: (
            f"ECS service {and_list(progress.observation.missing)} no longer exists."
        ),
        during=During.IDLE,
        undoes_swap=True,
    ),
    Rule.BAD_VERSION: ForAllNodes(
        holds=lambda progress: progress.poll.memory.fault,
        sentence=lambda progress: progress.why_bad,
        during=During.DEPLOYMENT | During.ROLLBACK,
        undoes_swap=True,
        judges_version=True,
    ),
    Rule.UNLOCKED: ForAllNodes(
        holds=lambda progress: progress.nodes_left and progress.unlock_text,
        sentence=lambda progress: (
            f"{progress.unlock_text} Run `quorumshift resume` to restore the locks."
        ),
        during=During.DEPLOYMENT | During.ROLLBACK,
    ),
    Rule.HELD: ForAllNodes(
        holds=lambda progress: progress.held_deployment,
        sentence=lambda progress: f"Deployment {progress.held_deployment} is held.",
        during=During.IDLE,
        undoes_swap=True,
    ),
    Rule.NOT_FOLLOWED: ForAllNodes(
        holds=lambda progress: progress.why_not_followed,
        sentence=lambda progress: progress.why_not_followed,
        during=During.IDLE | During.DEPLOYMENT | During.ROLLBACK,
        undoes_swap=True,
    ),
    Rule.STABILISING: ForAllNodes(
        holds=lambda progress: not progress.is_stable,
        sentence=lambda _: "Waiting for the cluster to stabilize.",
        during=During.IDLE | During.DEPLOYMENT | During.ROLLBACK,
        risk="a node could be stopped right after an election, or while another node is flapping",
        lets_fix_in=True,
        tasks_rest=True,
    ),
    Rule.CHECKS: ForAllNodes(
        holds=lambda progress: progress.unchecked,
        sentence=lambda progress: f"Running checks on {progress.unchecked[0].address}.",
        during=During.DEPLOYMENT | During.ROLLBACK,
        risk="your [[checks]] will not run on the new nodes",
        lets_fix_in=True,
        judges_version=True,
    ),
    Rule.BAKING: ForAllNodes(
        holds=lambda progress: progress.why_baking,
        sentence=lambda progress: progress.why_baking,
        during=During.DEPLOYMENT | During.ROLLBACK,
        risk="a version that takes a few minutes to fail could reach every node first",
        lets_fix_in=True,
        spares_broken=True,
        judges_version=True,
        tasks_rest=True,
        is_slow=True,
    ),
    Rule.PAUSED: ForAllNodes(
        holds=lambda progress: progress.nodes_left and progress.paused_by,
        sentence=lambda progress: (
            f"Paused by {progress.paused_by}. Run `quorumshift resume` to continue."
        ),
        during=During.DEPLOYMENT | During.ROLLBACK,
        until_deadline=True,
        tasks_rest=True,
        is_slow=True,
    ),
    Rule.APPROVAL: ForAllNodes(
        holds=lambda progress: progress.nodes_left and progress.unapproved,
        sentence=lambda progress: (
            f"Waiting for `quorumshift approve` {place_of(progress.unapproved[0])}."
        ),
        until_deadline=True,
        at_deadline="it was never approved",
        tasks_rest=True,
        is_slow=True,
        phase=Phase.WAITING_FOR_APPROVAL,
    ),
    Rule.FREEZE: ForAllNodes(
        holds=lambda progress: progress.nodes_left and progress.is_frozen,
        sentence=lambda progress: progress.observation.frozen,
        risk="nodes will be replaced during the freeze",
        until_deadline=True,
        lets_fix_in=True,
        tasks_rest=True,
        is_slow=True,
        phase=Phase.FROZEN,
    ),
    Rule.SNAPSHOT: ForAllNodes(
        holds=lambda progress: progress.nodes_left and progress.why_no_snapshot,
        sentence=lambda progress: f"Waiting for a snapshot: {progress.why_no_snapshot}.",
        risk="you will have no snapshot from before this deployment",
        lets_fix_in=True,
        spares_broken=True,
        is_slow=True,
    ),
    Rule.PROTECTED_BY_OTHERS: ForOneNode(
        holds=lambda cluster, node: cluster.is_protected_by_others(node)
    ),
    Rule.ONE_AT_A_TIME: ForOneNode(holds=lambda cluster, node: cluster.is_behind_another(node)),
    Rule.SUCCESSOR_NOT_READY: ForOneNode(holds=lambda cluster, node: cluster.lacks_successor(node)),
    Rule.LOCKS_MISSING: ForOneNode(holds=lambda cluster, node: cluster.lacks_locks(node)),
    Rule.COPY_ALARM: ForOneNode(
        holds=lambda cluster, node: cluster.why_alarm_keeps(node),
        risk="a node with intact data could be replaced while another node's data is damaged",
    ),
    Rule.NO_ROOM: ForOneNode(
        holds=lambda cluster, node: cluster.why_no_room(node),
        risk="a node could be replaced while another node is out of storage",
    ),
    Rule.QUORUM_NEEDS_IT: ForOneNode(holds=lambda cluster, node: cluster.is_needed(node)),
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


def place_of(pause: ApprovalPoint) -> str:
    """Say where a rolling deployment waits for this approval."""
    return (
        "before replacing the first node" if pause is TRAFFIC else "after replacing the first node"
    )
