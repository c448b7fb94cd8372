"""What a duty returns to the loop."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from quorumshift.domain.handover.steps import StepKind
from quorumshift_guard.model.actions import Action
from quorumshift_guard.model.events import Event
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.state import GuardState


class LoopControl(Enum):
    """Where the loop continues after a duty."""

    NEXT_DUTY = auto()
    SAME_DUTY = auto()
    LAST_DUTY = auto()
    NEXT_ROUND = auto()
    RETURN = auto()


@dataclass(frozen=True, slots=True)
class Save:
    """A conditional write: store ``state`` only if the table still contains ``over``, which is
    ``None`` if the table couldn't be read."""

    state: GuardState
    over: GuardState | None


@dataclass(frozen=True, slots=True)
class DutyResult:
    """A duty's instructions. The loop adopts ``context``, stores the ``change``, performs the
    ``actions`` until one fails, sleeps, and continues as ``then`` says."""

    context: LoopContext
    actions: Sequence[Action] = ()
    change: Save | Event | None = None
    steps_without_table: tuple[StepKind, ...] = ()
    """If set, the loop runs the ``WITHOUT_TABLE`` routine, which may take these kinds of steps."""
    sleep: float = 0.0
    then: LoopControl = LoopControl.NEXT_DUTY


Duty = Callable[[LoopContext], DutyResult | None]
"""One of the guard's jobs, as a pure function. It returns ``None`` if there's nothing to do."""
