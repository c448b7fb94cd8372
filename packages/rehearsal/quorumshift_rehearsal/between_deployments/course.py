"""One scenario, from what happens to its expected end."""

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
"""Real seconds for which the expected end must last: one thing may end just before another
begins."""
LOCKED_SECONDS = 900.0
"""AWS's seconds within which every vote should be locked, which are three runs of the periodic
reconciler."""
_UNGUARDED_MINUTES = 40
"""By then ECS has replaced every task by itself."""


class Course:
    """Nothing is deployed, so there are no states, no hooks, and nobody who asked for it."""

    def __init__(self, scenario: Scenario, now: RunningService, *, guarded: bool = True) -> None:
        self._scenario, self._guarded, self._ecs = scenario, guarded, now.ecs
        self._deploy, self._known = now.configuration.names.deploy, set[str]()
        self._world = now.world
        self._handover = now.configuration.names.handover
        self._observer = now.observer
        self._triggers = Triggers(now, functools.partial(observe, now.ecs, now.observer))
        self._before = 0
        self._last = Picture((), frozenset())
        self._limit = LoadAwareTimeout(0)
        self._reached: float | None = None
        self._lacks = ""

    def start(self) -> None:
        """Let it happen, once the service stands as it should between deployments."""
        if self._guarded:
            self._wait_for_locks()
        self._known = {task.arn for task in self._ecs.tasks()}
        self._last = self._triggers.observe()
        self._before = len(self._last.voters)
        self._triggers.happen(self._scenario, guarded=self._guarded)
        self._limit = LoadAwareTimeout(self._world.real(self._minutes * 60))

    @property
    def _minutes(self) -> int:
        return self._scenario.minutes if self._guarded else _UNGUARDED_MINUTES

    def _wait_for_locks(self) -> None:
        """The periodic reconciler locks the votes of a new service at its next call. If nobody
        does, the scenario shows what comes of that."""
        ready = End(self._scenario.tasks, self._scenario.end.voters)

        def left() -> str:
            moves = running(self._world, self._handover)
            return ready.lacks(self._triggers.observe()) or (
                "votes are still being moved" if moves else ""
            )

        seconds = self._world.real(LOCKED_SECONDS)
        try:
            wait_for(self._world, lambda: not left(), "every voter to be locked", seconds, left)
        except NotSeen as error:
            self._world.events.say("stage", str(error))

    def ended(self) -> bool:
        """Whether the expected end has come and lasted, or its time is over."""
        now = time.time()
        self._last = self._triggers.observe()
        self._lacks = self._scenario.end.lacks(self._last, locks=self._guarded)
        replaces = self._guarded and self._scenario.is_maintenance
        if replaces and not self._lacks and running(self._world, self._deploy):
            self._lacks = "the replacement is still in progress"
        if self._lacks:
            self._reached = None
            return self._limit.is_over()
        self._reached = self._reached or now
        return now - self._reached > LASTING_SECONDS

    def outcome(self) -> tuple[Outcome, str]:
        """``SETTLED``, or ``FAILED`` and what was seen instead."""
        wrong = []
        if self._reached is None:
            wrong.append(
                f"the cluster did not reach the expected state ({self._scenario.end}) within "
                f"{self._minutes} simulated minutes: {self._lacks}"
            )
        started = sum(task.arn not in self._known for task in self._ecs.tasks())
        if self._scenario.is_maintenance and started > self._scenario.tasks:
            wrong.append(f"{started} tasks were started for {self._scenario.tasks} nodes")
        lost = self._observer.finish().quorum_lost_seconds
        if lost and not self._scenario.loses_quorum:
            wrong.append(f"the quorum was lost for {lost:.1f} s")
        return (Outcome.FAILED, "; ".join(wrong)) if wrong else (Outcome.SETTLED, "")

    def states(self) -> tuple[str, ...]:
        """None."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """None."""
        return ()

    def initiator(self) -> str:
        """Nobody."""
        return ""

    def found(self, load: LoadResult) -> Between:
        """The results that only a scenario has."""
        seen, happened = self._observer.finish(), self._triggers.at
        left = last_vote_left(seen.voters, happened - seen.began)
        since = happened - load.began
        return Between(
            scenario=self._scenario.name,
            voters_before=self._before,
            voters_after=len(self._last.voters),
            locks=self._last.locked,
            vote_left_seconds=left,
            settled_seconds=self._reached and round(self._reached - happened, 1),
            longest_stall_ms=longest_stall(
                load.timeline, since, math.inf if left is None else since + left + 1
            ),
        )


def longest_stall(timeline: tuple[Second, ...], since: float, until: float) -> float:
    """Milliseconds that a single write took which was due between the two, in the load's time."""
    stalls = (each.longest_write_ms for each in timeline if int(since) <= each.at <= until)
    return max(stalls, default=0.0)


def last_vote_left(voters: tuple[VotersAt, ...], since: float) -> float | None:
    """Seconds from ``since`` to when a vote was last taken from a node; ``None``: none was.
    ``voters``: what the observer saw; its times and ``since`` count from the same moment."""
    last = None
    for before, after in itertools.pairwise(voters):
        if after.at > since and set(before.voters) - set(after.voters):
            last = round(after.at - since, 2)
    return last


def without_deployment(scenario: Scenario) -> Way:
    """Nothing is deployed, and this happens."""
    return Way(
        "between deployments",
        scenario.about,
        False,
        1.0,
        lambda now: Course(scenario, now),
        scenario=scenario,
    )


def without_guard(scenario: Scenario) -> Way:
    """The same while nothing is locked, and nothing of ours acts."""
    begin = functools.partial(Course, scenario, guarded=False)
    about = f"{scenario.about}, with no locks"
    return Way("baseline", about, False, 1.0, begin, scenario=scenario, guarded=False)


# How the service stands now, as ECS and the cluster's observer see it.


def observe(ecs: EcsEngine, observer: Observer) -> Picture:
    """Raises ``ReporterFailed`` when the observer died."""
    seen = observer.snapshot()
    voters = [member for member in seen.members if member.standing is RaftRole.VOTER]
    return Picture(
        tasks=tuple(
            Task(task.address, task.place.zone, task.protected)
            for task in ecs.tasks()
            if task.wanted and task.pid is not None
        ),
        voters=frozenset(member.address for member in voters),
        silent=frozenset(member.address for member in voters if not member.answering),
        leader=seen.leader,
    )
