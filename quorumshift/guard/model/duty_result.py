"""What a duty returns to the loop."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from quorumshift.domain.handover.steps import StepKind
from quorumshift.guard.model.actions import Action
from quorumshift.guard.model.events import Event
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.state import GuardState


class LoopControl(Enum):
    """Where the loop goes on after a plan."""

    NEXT_DUTY = auto()
    SAME_DUTY = auto()
    LAST_DUTY = auto()
    NEXT_ROUND = auto()
    RETURN = auto()


@dataclass(frozen=True, slots=True)
class Save:
    """Store ``state``, unless the table no longer has ``over``. ``None``: it has not answered."""

    state: GuardState
    over: GuardState | None


@dataclass(frozen=True, slots=True)
class DutyResult:
    """The loop takes ``known``, stores the ``change``, does the ``actions`` up to the first that
    fails, and sleeps."""

    known: LoopContext
    actions: Sequence[Action] = ()
    change: Save | Event | None = None
    steps_without_table: tuple[StepKind, ...] = ()
    """Asks for the routine ``WITHOUT_TABLE``, with these kinds of steps."""
    sleep: float = 0.0
    then: LoopControl = LoopControl.NEXT_DUTY


Duty = Callable[[LoopContext], DutyResult | None]
"""One thing that the guard looks after. It is pure, and returns ``None`` if nothing is due."""
