"""Runs a ``--between`` scenario: triggers its event, and waits for the expected end state."""

from __future__ import annotations

import functools
import itertools
import math
import time

from awsstage.core.limits import LoadAwareTimeout
from awsstage.ecs.engine import EcsEngine
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.between_deployments.picture import End, Picture, Task
from quorumshift_rehearsal.between_deployments.scenarios import Scenario
from quorumshift_rehearsal.between_deployments.triggers import Triggers
from quorumshift_rehearsal.deploying.execution import running
from quorumshift_rehearsal.deploying.modes import Way
from quorumshift_rehearsal.load import LoadResult, Second
from quorumshift_rehearsal.observer import Observer, VotersAt
from quorumshift_rehearsal.result import Between, Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import NotSeen, wait_for

LASTING_SECONDS = 2.0
"""Real seconds for which the expected state must last, because it can also appear briefly between
two changes."""
LOCKED_SECONDS = 900.0
"""Simulated seconds to wait for every voter to be locked. The periodic reconciler runs within this
time."""
_UNGUARDED_MINUTES = 40
"""The time limit of a scenario without the guard. ECS has replaced every task by then."""


class Course:
    """One run of a scenario. It implements ``Deployer``, so a rehearsal can follow it like a
    deployment. With ``guarded=False``, no task is expected to be locked."""

    def __init__(self, scenario: Scenario, now: RunningService, *, guarded: bool = True) -> None:
        self._scenario = scenario
        self._guarded = guarded
        self._ecs = now.ecs
        self._deploy_machine = now.configuration.names.deploy
        self._initial_task_arns = set[str]()
        self._world = now.world
        self._handover_machine = now.configuration.names.handover
        self._observer = now.observer
        self._triggers = Triggers(now, functools.partial(observe, now.ecs, now.observer))
        self._voters_before = 0
        self._state = Picture((), frozenset())
        self._timeout = LoadAwareTimeout(0)
        self._reached_at: float | None = None
        self._mismatch = ""

    def start(self) -> None:
        """Wait for the voters to be locked if there's a guard, then trigger the scenario and start
        its time limit."""
        if self._guarded:
            self._wait_for_locks()
        self._initial_task_arns = {task.arn for task in self._ecs.tasks()}
        self._state = self._triggers.observe()
        self._voters_before = len(self._state.voters)
        self._triggers.happen(self._scenario, guarded=self._guarded)
        self._timeout = LoadAwareTimeout(self._world.real(self._timeout_minutes * 60))

    @property
    def _timeout_minutes(self) -> int:
        return self._scenario.minutes if self._guarded else _UNGUARDED_MINUTES

    def _wait_for_locks(self) -> None:
        """Wait for the periodic reconciler to lock the new service's voters, and for handovers to
        finish. A timeout is only logged, so that the scenario shows the effect of missing locks."""
        initial_state = End(self._scenario.tasks, self._scenario.end.voters)

        def explain_wait() -> str:
            handovers = running(self._world, self._handover_machine)
            return initial_state.lacks(self._triggers.observe()) or (
                "votes are still being moved" if handovers else ""
            )

        seconds = self._world.real(LOCKED_SECONDS)
        try:
            wait_for(
                self._world,
                lambda: not explain_wait(),
                "every voter to be locked",
                seconds,
                explain_wait,
            )
        except NotSeen as error:
            self._world.events.say("stage", str(error))

    def ended(self) -> bool:
        """Poll the service, and return whether the expected state has lasted long enough or the
        scenario has timed out."""
        now = time.time()
        self._state = self._triggers.observe()
        self._mismatch = self._scenario.end.lacks(self._state, locks=self._guarded)
        expects_deployment = self._guarded and self._scenario.is_maintenance
        if expects_deployment and not self._mismatch and running(self._world, self._deploy_machine):
            self._mismatch = "the replacement is still in progress"
        if self._mismatch:
            self._reached_at = None
            return self._timeout.is_over()
        self._reached_at = self._reached_at or now
        return now - self._reached_at > LASTING_SECONDS

    def outcome(self) -> tuple[Outcome, str]:
        """Return ``SETTLED``, or ``FAILED`` with the reasons. This stops the observer."""
        problems = []
        if self._reached_at is None:
            problems.append(
                f"the cluster did not reach the expected state ({self._scenario.end}) within "
                f"{self._timeout_minutes} simulated minutes: {self._mismatch}"
            )
        new_task_count = sum(task.arn not in self._initial_task_arns for task in self._ecs.tasks())
        if self._scenario.is_maintenance and new_task_count > self._scenario.tasks:
            problems.append(f"{new_task_count} tasks were started for {self._scenario.tasks} nodes")
        lost_seconds = self._observer.finish().quorum_lost_seconds
        if lost_seconds and not self._scenario.loses_quorum:
            problems.append(f"the quorum was lost for {lost_seconds:.1f} s")
        return (Outcome.FAILED, "; ".join(problems)) if problems else (Outcome.SETTLED, "")

    def states(self) -> tuple[str, ...]:
        """Return no states, because the scenario doesn't follow a deployment."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """Return no hook results, because the scenario doesn't follow a deployment."""
        return ()

    def initiator(self) -> str:
        """Return an empty string, because nobody requested a deployment."""
        return ""

    def found(self, load: LoadResult) -> Between:
        """Build the part of the result that only a scenario has. Its durations count from the
        trigger."""
        observations = self._observer.finish()
        triggered_at = self._triggers.at
        removal_seconds = last_vote_left(observations.voters, triggered_at - observations.began)
        since = triggered_at - load.began
        return Between(
            scenario=self._scenario.name,
            voters_before=self._voters_before,
            voters_after=len(self._state.voters),
            locks=self._state.locked,
            vote_left_seconds=removal_seconds,
            settled_seconds=self._reached_at and round(self._reached_at - triggered_at, 1),
            longest_stall_ms=longest_stall(
                load.timeline,
                since,
                math.inf if removal_seconds is None else since + removal_seconds + 1,
            ),
        )


def longest_stall(timeline: tuple[Second, ...], since: float, until: float) -> float:
    """Return the duration of the slowest write that was due between ``since`` and ``until``, which
    are seconds from the start of the load."""
    stalls = (second.longest_write_ms for second in timeline if int(since) <= second.at <= until)
    return max(stalls, default=0.0)


def last_vote_left(voters: tuple[VotersAt, ...], since: float) -> float | None:
    """Return the seconds from ``since`` to the last removal of a voter, or ``None`` if none was
    removed. ``voters`` is the observer's history, and ``since`` uses the observer's clock."""
    last = None
    for before, after in itertools.pairwise(voters):
        if after.at > since and set(before.voters) - set(after.voters):
            last = round(after.at - since, 2)
    return last


def without_deployment(scenario: Scenario) -> Way:
    """Build the mode that runs ``scenario`` instead of a deployment."""
    return Way(
        "between deployments",
        scenario.about,
        self_joining=False,
        seconds_after=1.0,
        begin=lambda service: Course(scenario, service),
        scenario=scenario,
    )


def without_guard(scenario: Scenario) -> Way:
    """Build the baseline mode that runs ``scenario`` with no locks and quorumshift disabled."""
    begin = functools.partial(Course, scenario, guarded=False)
    description = f"{scenario.about}, with no locks"
    return Way(
        "baseline",
        description,
        self_joining=False,
        seconds_after=1.0,
        begin=begin,
        scenario=scenario,
        guarded=False,
    )


def observe(ecs: EcsEngine, observer: Observer) -> Picture:
    """Combine ECS's running tasks with the observer's view of the cluster. Raises
    ``ReporterFailed`` if the observer has died."""
    snapshot = observer.snapshot()
    voters = [member for member in snapshot.members if member.standing is RaftRole.VOTER]
    return Picture(
        tasks=tuple(
            Task(task.address, task.place.zone, task.protected)
            for task in ecs.tasks()
            if task.wanted and task.pid is not None
        ),
        voters=frozenset(member.address for member in voters),
        silent=frozenset(member.address for member in voters if not member.answering),
        leader=snapshot.leader,
    )
