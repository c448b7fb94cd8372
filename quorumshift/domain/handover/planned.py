"""What one turn of the handover decides, and what later turns need of it.

Both are part of the state machine's state, so they go through JSON between two turns.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.memory import Memory
from quorumshift.domain.handover.steps import Plan


@dataclass(frozen=True, slots=True)
class StepResult:
    """What came of a step. ``refused``: why it was not done, if anybody said so; empty: it was."""

    refused: str


class IterationDecision(StrEnum):
    """What the state machine does next.

    ``STEP``: the planned step. ``WAIT``: look again after a pause. ``DONE``: the goal is reached.
    ``BLOCKED``: give up. ``SUPERSEDED``: end unchanged, because the votes no longer belong to
    this deployment.
    """

    STEP = "step"
    WAIT = "wait"
    DONE = "done"
    BLOCKED = "blocked"
    SUPERSEDED = "overtaken"


@dataclass(frozen=True, slots=True)
class Iteration:
    """One turn's decision, and what later turns need of it."""

    decision: IterationDecision
    """What to do next."""
    goal: Colour
    """The colour that should vote in the end, as of now."""
    plan: Plan
    """The planner's answer for this goal."""
    reason: str
    """Why this was decided."""
    began: float
    """When the first turn looked, in epoch seconds."""
    turned: str = ""
    """Why the goal is no longer the one that was asked for; empty: it still is."""
    stuck_since: float | None = None
    """Since when nothing has moved, in epoch seconds; ``None``: the last turn got on."""
    rested: bool = False
    """Whether it has paused before the quorum needs green, as the policy may require."""
    last_resort: bool = False
    """Whether the way back was stuck for so long that it needs no locks any more, and replaces
    voters that stay silent."""
    memory: Memory = field(default_factory=Memory)
    """Which steps were refused, and which nodes are not healthy."""
    asked_before: int = 0
    """How often this step was refused, if there is no other way: then the next member is asked."""
    settle_seconds: int = 0
    """The pause before the next look."""
    drained_seconds: int = 0
    """For how long it has waited for blue's users, in all its pauses."""
    told: bool = False
    """Whether people have been told that the way back is stuck."""
    tell: bool = False
    """Whether to tell them now."""
    troubled_since: float | None = None
    """Between deployments: since when there has been a problem that no step solves, in epoch
    seconds."""
    turns: int = 1
    """How many turns there have been, with this one."""
