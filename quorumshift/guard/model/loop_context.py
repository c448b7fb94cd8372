"""What one invocation of the loop knows. It is the only input of a duty.

Most runs need only a few of the things that can be read, and must not fail because a service that
they do not need is down. So each is a :class:`LazyInput`, which is absent at first. A duty that asks
for an absent one raises :class:`InputNotLoaded`. The loop then has the observer read it, and asks the duty
again. The duty itself does no I/O, so a test gives it all that it needs in advance.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Generic, Self, TypeVar, overload

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.execution_state import SavedSnapshot
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.recovery.gaps import ProtectionGap
from quorumshift.guard.model.alerts import OpenAlert
from quorumshift.guard.model.cache import Applied, Cache
from quorumshift.guard.model.journals import Backup, Identity, Reported, SentAlert
from quorumshift.guard.model.moves import Decision, Move
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.observe_only_state import ObserveOnlyState
from quorumshift.guard.model.poll_state import PollState
from quorumshift.guard.model.services import EcsDeploymentRef, Services
from quorumshift.guard.model.state import GuardState

T = TypeVar("T")


class InputNotLoaded(Exception):
    """A duty needs the reading with this ``name``."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class LazyInput(Generic[T]):
    """An attribute of ``LoopContext`` that the observer's method of the same name reads."""

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    @overload
    def __get__(self, known: None, owner: type) -> Self: ...

    @overload
    def __get__(self, known: LoopContext, owner: type) -> T: ...

    def __get__(self, known: LoopContext | None, owner: type) -> Any:
        if known is None:
            return self
        if self.name not in known.inputs:
            raise InputNotLoaded(self.name)
        return known.inputs[self.name]


@dataclass(frozen=True, slots=True)
class Polled:
    """What an execution has read for one decision."""

    observation: Observation
    stored: GuardState | None
    """``None``: the table has not answered, or belongs to a later deployment."""
    state: GuardState
    """With what the table lacks, and before the services have added to it."""
    cache: Cache
    is_thorough: bool
    """Otherwise the tasks came from the cache, and it may only go on waiting."""


@dataclass(frozen=True, slots=True)
class OldLocks:
    """Service → its tasks whose locks are due for renewal. ``errors``: why some are not known."""

    tasks: Mapping[str, tuple[str, ...]]
    errors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Invocation:
    """Why the loop runs. Nothing of this changes meanwhile."""

    began: float
    first: PollState
    """What the invocation before has left."""
    seconds: float = 0.0
    """For how long it may go on."""
    is_scheduled: bool = False
    maintains: bool = False
    """Whether to look for nodes that AWS is going to stop."""
    execution: str = ""
    """The name of the repair loop's or the watch's execution."""
    polls: int = 0
    """How many invocations that execution has had."""
    snapshot: SavedSnapshot | None = None
    """How the deployment's last try of a snapshot has ended."""


@dataclass(frozen=True, slots=True)
class Notes:
    """What the duties and the results of their actions have noted during the invocation."""

    allowed_steps: tuple[StepKind, ...] = tuple(StepKind)
    tried_steps: tuple[Step, ...] = ()
    has_renewed: bool = False
    deployed: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """Our deployments that the record lacks so far."""
    unstored_check: HookResult | None = None
    outage: str = ""
    """Which nodes the last observation has shown as down."""
    has_turn: bool | None = None
    """Whether this reconciler observes for a burst of events; ``None``: it has not asked."""
    has_waited: bool = False
    is_followed: bool = False
    """An execution of ``deploy`` has the open deployment."""
    no_cluster: str = ""
    """Why the bootstrap finds none."""
    hold_ends_because: str = ""
    hold_goes_back: bool = False
    first_observation: Observation | None = None
    """The one whose troubles a second observation must confirm."""
    done: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    news: tuple[str, ...] = ()
    gaps: tuple[ProtectionGap, ...] = ()
    """These four are the result of a reconciler."""
    tolerance: int | None = None
    """For the metric; ``None``: it was not measured."""
    next_poll: int | None = None
    """Seconds until the repair loop or the watch goes on; ``None``: it is done."""


_UNDECIDED = Decision(PollState.without_execution(0.0), GuardState(), Move(""))


@dataclass(frozen=True, slots=True)
class LoopContext:
    """The fields are given or decided, and the readings are read. A round begins without the
    readings and the decision of the last one."""

    limits: GuardSettings
    policy: Policy
    invocation: Invocation
    now: float
    poll: PollState
    notes: Notes = field(default_factory=Notes)
    decision: Decision = _UNDECIDED
    next_round_seconds: float | None = None
    """Seconds until the next round, once an action of this one has settled that."""
    applied: Applied | None = None
    """What the last event or save has led to; ``None``: another actor has saved first."""
    must_be_thorough: bool = False
    must_ask_table: bool = False
    """Both say how a poll reads again: not from its cache, and although the table has failed."""
    inputs: Mapping[str, Any] = field(default_factory=dict)

    stored = LazyInput[GuardState]()
    state = LazyInput[GuardState]()
    newest_state = LazyInput[GuardState]()
    identity = LazyInput[Identity | None]()
    observation = LazyInput[Observation]()
    second_observation = LazyInput[Observation]()
    polled = LazyInput[Polled]()
    services = LazyInput[Services]()
    old_locks = LazyInput[OldLocks]()
    image_gone = LazyInput[str]()

    last_deploy = LazyInput[LastExecution]()
    running_deploy = LazyInput[LastExecution]()
    owner = LazyInput[LastExecution]()
    last_repair = LazyInput[LastExecution]()
    running_repair = LazyInput[LastExecution]()

    maintenance = LazyInput[tuple[DuePlan, LastExecution]]()
    urgent_maintenance = LazyInput[str]()
    reported_health = LazyInput[Reported | None]()
    reported_outages = LazyInput[tuple[SentAlert, ...]]()
    reported_gaps = LazyInput[tuple[SentAlert, ...]]()
    troubles = LazyInput[tuple[OpenAlert, ...]]()
    done_after = LazyInput[str | None]()
    emptied_at = LazyInput[float | None]()
    sightings = LazyInput[ObserveOnlyState | None]()
    backup = LazyInput[Backup]()
    reported_backups = LazyInput[tuple[SentAlert, ...]]()
    older_stop = LazyInput[bool]()
    older_acceptance = LazyInput[bool]()

    @property
    def has_decided(self) -> bool:
        """Whether this round has a decision about the nodes."""
        return self.decision is not _UNDECIDED

    @property
    def is_scaled_to_zero(self) -> bool:
        """See ``GuardSettings``."""
        return self.limits.is_scaled_to_zero(self.observation.services, self.observation.missing)

    def with_input(self, reading: LazyInput[T], value: T) -> LoopContext:
        """Return it with this value of a reading."""
        return replace(self, inputs={**self.inputs, reading.name: value})

    def without(self, *readings: LazyInput[Any]) -> LoopContext:
        """Return it without these readings, so that they are read again if they are needed."""
        names = {reading.name for reading in readings}
        kept = {name: value for name, value in self.inputs.items() if name not in names}
        return replace(self, inputs=kept)

    def with_notes(self, notes: Notes) -> LoopContext:
        """Return it with these notes."""
        return replace(self, notes=notes)

    def with_news(self, sentence: str) -> LoopContext:
        """Return it with one more sentence for the message about what a reconciler has done."""
        return self.with_notes(replace(self.notes, news=(*self.notes.news, sentence)))

    def next_round(self) -> LoopContext:
        """Return what the next round begins with. The identity is read once for an invocation."""
        name = LoopContext.identity.name
        kept = {name: self.identity} if name in self.inputs else {}
        return LoopContext(
            self.limits,
            self.policy,
            self.invocation,
            self.now,
            self.poll,
            self.notes,
            inputs=kept,
        )
