"""Holds what one invocation of the guard's loop knows, which is a duty's only input.

A *duty* is one of the guard's jobs, and a *round* is one pass through the duties.

Most invocations need only a few inputs, and must not fail because an unrelated AWS service is down.
So each input is a :class:`LazyInput`, and accessing one that isn't loaded raises
:class:`InputNotLoaded`. The loop then has the observer read it, and calls the duty again. The duty
itself does no I/O, so a test supplies all of its inputs in advance.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Self, overload

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.execution_state import SavedSnapshot
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.identity import Identity
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.snapshots.backups import Backup
from quorumshift_guard.model.alerts import OpenAlert
from quorumshift_guard.model.cache import AppliedChange, Cache
from quorumshift_guard.model.journals import ReportedHealth
from quorumshift_guard.model.moves import Decision, Move
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.observe_only_state import ObserveOnlyState
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.services import EcsDeploymentRef, Services
from quorumshift_guard.model.state import GuardState


class InputNotLoaded(Exception):
    """A duty needs the lazy input called ``name``."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class LazyInput[T]:
    """An attribute of ``LoopContext`` that the observer's method of the same name reads."""

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    @overload
    def __get__(self, context: None, owner: type) -> Self: ...

    @overload
    def __get__(self, context: LoopContext, owner: type) -> T: ...

    def __get__(self, context: LoopContext | None, owner: type) -> Any:
        if context is None:
            return self
        if self.name not in context.inputs:
            raise InputNotLoaded(self.name)
        return context.inputs[self.name]


@dataclass(frozen=True, slots=True)
class PollInputs:
    """What an execution has read for one decision."""

    observation: Observation
    stored: GuardState | None
    """The table's state, or ``None`` if it's unavailable or belongs to a later deployment."""
    state: GuardState
    """The state including unsaved changes, before it's updated from the services."""
    cache: Cache
    is_thorough: bool
    """Whether the tasks were listed afresh. With cached tasks, the execution may only wait."""


@dataclass(frozen=True, slots=True)
class OldLocks:
    """The tasks whose locks are due for renewal, by service, and any errors in reading them."""

    tasks: Mapping[str, tuple[str, ...]]
    errors: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Invocation:
    """The parameters of one run of the loop, which stay the same in all of its rounds."""

    began: float
    initial_poll: PollState
    """The poll state that the previous invocation returned."""
    seconds: float = 0.0
    """How long the invocation may keep polling."""
    is_scheduled: bool = False
    checks_maintenance: bool = False
    """Whether to look for nodes that AWS is going to stop."""
    execution: str = ""
    """The name of the repair loop's or the watch's execution."""
    polls: int = 0
    """How many invocations that execution has had."""
    snapshot: SavedSnapshot | None = None
    """The result of the deployment's latest snapshot attempt."""


@dataclass(frozen=True, slots=True)
class Notes:
    """What the duties and the results of their actions have noted during the invocation."""

    allowed_steps: tuple[StepKind, ...] = tuple(StepKind)
    tried_steps: tuple[Step, ...] = ()
    has_renewed: bool = False
    deployed: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """The ECS deployments that the guard has started, but hasn't added to the record yet."""
    unstored_check: HookResult | None = None
    outage: str = ""
    """Which nodes the last observation has shown as down."""
    has_turn: bool | None = None
    """Whether this reconciler observes for a burst of events, or ``None`` before it has asked."""
    has_waited: bool = False
    is_followed: bool = False
    """Whether a running ``deploy`` execution is following the open deployment."""
    no_cluster_reason: str = ""
    """Why the bootstrap found no cluster."""
    hold_ends_because: str = ""
    hold_rolls_back: bool = False
    first_observation: Observation | None = None
    """The observation whose problems a second observation must confirm."""
    done: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    news: tuple[str, ...] = ()
    gaps: tuple[ProtectionGap, ...] = ()
    """With ``done``, ``failed`` and ``news``, this makes up the reconciler's result."""
    tolerance: int | None = None
    """The value for the tolerance metric, or ``None`` if it wasn't measured."""
    next_poll_seconds: int | None = None
    """The delay until the repair loop or the watch polls again, or ``None`` to end it."""


_UNDECIDED = Decision(PollState.without_execution(0.0), GuardState(), Move(""))


@dataclass(frozen=True, slots=True)
class LoopContext:
    """The loop's settings, its progress so far, and the inputs that it loads on demand. Each round
    starts without the previous round's inputs and decision."""

    settings: GuardSettings
    policy: Policy
    invocation: Invocation
    now: float
    poll: PollState
    notes: Notes = field(default_factory=Notes)
    decision: Decision = _UNDECIDED
    next_round_seconds: float | None = None
    """The delay until the next round. It's ``None`` until this round has acted."""
    applied: AppliedChange | None = None
    """The result of the last event or save, or ``None`` if another actor saved first."""
    must_list_tasks: bool = False
    """Whether the poll must list the tasks instead of using the cache."""
    must_read_table: bool = False
    """Whether the poll must try the table even though it has failed recently."""
    inputs: Mapping[str, Any] = field(default_factory=dict)

    stored = LazyInput[GuardState]()
    state = LazyInput[GuardState]()
    newest_state = LazyInput[GuardState]()
    identity = LazyInput[Identity | None]()
    observation = LazyInput[Observation]()
    second_observation = LazyInput[Observation]()
    polled = LazyInput[PollInputs]()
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
    reported_health = LazyInput[ReportedHealth | None]()
    reported_outages = LazyInput[tuple[SentAlert, ...]]()
    reported_gaps = LazyInput[tuple[SentAlert, ...]]()
    troubles = LazyInput[tuple[OpenAlert, ...]]()
    done_after = LazyInput[str | None]()
    emptied_at = LazyInput[float | None]()
    sightings = LazyInput[ObserveOnlyState | None]()
    backup = LazyInput[Backup]()
    reported_backups = LazyInput[tuple[SentAlert, ...]]()

    @property
    def has_decided(self) -> bool:
        """Whether this round has a decision about the nodes."""
        return self.decision is not _UNDECIDED

    @property
    def is_scaled_to_zero(self) -> bool:
        """Whether every service's desired count is zero, and the configuration allows that."""
        return self.settings.is_scaled_to_zero(
            self.observation.services, self.observation.missing_services
        )

    def with_input[T](self, lazy_input: LazyInput[T], value: T) -> LoopContext:
        """Return a copy in which ``lazy_input`` is loaded and has this value."""
        return replace(self, inputs={**self.inputs, lazy_input.name: value})

    def without_inputs(self, *lazy_inputs: LazyInput[Any]) -> LoopContext:
        """Return a copy without these inputs, so that they're read again when needed."""
        names = {lazy_input.name for lazy_input in lazy_inputs}
        inputs = {name: value for name, value in self.inputs.items() if name not in names}
        return replace(self, inputs=inputs)

    def with_notes(self, notes: Notes) -> LoopContext:
        return replace(self, notes=notes)

    def with_news(self, sentence: str) -> LoopContext:
        """Return a copy that adds a sentence to the message about what the reconciler has done."""
        return self.with_notes(replace(self.notes, news=(*self.notes.news, sentence)))

    def next_round(self) -> LoopContext:
        """Return the context for the next round, without the decision or the loaded inputs. Only
        the cluster's identity stays loaded, because it's read once per invocation."""
        name = LoopContext.identity.name
        inputs = {name: self.identity} if name in self.inputs else {}
        return LoopContext(
            self.settings,
            self.policy,
            self.invocation,
            self.now,
            self.poll,
            self.notes,
            inputs=inputs,
        )
