"""Runs a ``--between`` scenario: triggers its event, and waits for the expected end state."""

import functools
import itertools
import json
import math
import time

from awsstage.core.limits import LoadAwareTimeout
from awsstage.ecs.engine import EcsEngine
from quorumshift.adapters.aws.functions import invoke_function
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.cluster.state import COMPARE, parse_cluster_state
from quorumshift.domain.handover.bad_copies import COPIES_DIFFER
from quorumshift.states import OBSERVE
from quorumshift_rehearsal.between_deployments.scenarios import Scenario
from quorumshift_rehearsal.between_deployments.service_state import (
    ExpectedState,
    ServiceState,
    Task,
)
from quorumshift_rehearsal.between_deployments.triggers import Triggers
from quorumshift_rehearsal.deploying.execution import list_active_executions, machine_arn
from quorumshift_rehearsal.deploying.modes import RehearsalMode
from quorumshift_rehearsal.load import LoadResult
from quorumshift_rehearsal.observer import Observer, VotersAt
from quorumshift_rehearsal.result import Between, Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import NotSeen, wait_for

MIN_STABLE_SECONDS = 2.0
"""Real seconds for which the expected state must last, because it can also appear briefly between
two changes."""
LOCK_TIMEOUT_SECONDS = 900.0
"""Simulated seconds to wait for every voter to be locked. The periodic reconciler runs within this
time."""
_UNGUARDED_MINUTES = 40
"""The time limit of a scenario without the guard. ECS has replaced every task by then."""


class ScenarioRun:
    """One run of a scenario. It implements ``Deployer``, so a rehearsal can follow it like a
    deployment. With ``guarded=False``, no task is expected to be locked."""

    def __init__(
        self, scenario: Scenario, service: RunningService, *, guarded: bool = True
    ) -> None:
        self._scenario = scenario
        self._guarded = guarded
        self._ecs = service.ecs
        self._deploy_machine = service.configuration.names.deploy
        self._initial_task_arns = set[str]()
        self._world = service.world
        self._handover_machine = service.configuration.names.handover
        self._observer = service.observer
        self._triggers = Triggers(
            service, functools.partial(observe_service, service.ecs, service.observer)
        )
        self._voters_before = 0
        self._state = ServiceState((), frozenset())
        self._timeout = LoadAwareTimeout(0)
        self._reached_at: float | None = None
        self._mismatch = ""
        self._bad_copy = ""
        self._names = service.configuration.names

    def start(self) -> None:
        """Wait for the voters to be locked if there's a guard, then trigger the scenario and start
        its time limit."""
        if self._guarded:
            self._wait_for_locks()
        self._initial_task_arns = {task.arn for task in self._ecs.tasks()}
        self._state = self._triggers.observe()
        self._voters_before = len(self._state.voters)
        self._triggers.fire(self._scenario, guarded=self._guarded)
        self._timeout = LoadAwareTimeout(self._world.real(self._timeout_minutes * 60))

    @property
    def _timeout_minutes(self) -> int:
        return self._scenario.minutes if self._guarded else _UNGUARDED_MINUTES

    @property
    def snapshot_gap(self) -> tuple[float, ...]:
        """The epoch times between which the scenario's restore may lose acknowledged writes."""
        return self._triggers.snapshot_gap

    def _wait_for_locks(self) -> None:
        """Wait for the periodic reconciler to lock the new service's voters, and for handovers to
        finish. A timeout is only logged, so that the scenario shows the effect of missing locks."""
        initial_state = ExpectedState(self._scenario.tasks, self._scenario.end.voters)

        def explain_wait() -> str:
            handovers = list_active_executions(self._world, self._handover_machine)
            return initial_state.explain_mismatch(self._triggers.observe()) or (
                "votes are still being moved" if handovers else ""
            )

        seconds = self._world.real(LOCK_TIMEOUT_SECONDS)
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
        self._mismatch = self._scenario.end.explain_mismatch(self._state, locks=self._guarded)
        expects_deployment = self._guarded and self._scenario.is_maintenance
        if (
            expects_deployment
            and not self._mismatch
            and list_active_executions(self._world, self._deploy_machine)
        ):
            self._mismatch = "the replacement is still in progress"
        if self._mismatch:
            self._reached_at = None
            self._bad_copy = self._find_bad_copy()
            return bool(self._bad_copy) or self._timeout.is_over()
        self._reached_at = self._reached_at or now
        return now - self._reached_at > MIN_STABLE_SECONDS

    def _find_bad_copy(self) -> str:
        """Return why a handover has given up, if a new node didn't get the leader's data."""
        client = self._world.client("stepfunctions")
        failed = client.list_executions(
            stateMachineArn=machine_arn(self._handover_machine), statusFilter="FAILED"
        )["executions"]
        ends = (client.describe_execution(executionArn=one["executionArn"]) for one in failed)
        return next((end["cause"] for end in ends if end.get("error") == COPIES_DIFFER), "")

    def _compare_copies(self) -> str:
        """Return how the voters' copies of the data differ in the end, if they do."""
        if not self._guarded or self._reached_at is None:
            return ""
        request = json.dumps({COMPARE: True})
        state = invoke_function(self._world.client("lambda"), self._names, OBSERVE, request)
        copies = parse_cluster_state(state).copies
        return copies.sentence if copies and copies.agreement is Agreement.DIFFER else ""

    def outcome(self) -> tuple[Outcome, str]:
        """Return ``SETTLED``, or ``FAILED`` with the reasons. This stops the observer."""
        problems = []
        if difference := self._bad_copy or self._compare_copies():
            problems.append(difference)
        elif self._reached_at is None:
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

    def build_result(self, load: LoadResult) -> Between:
        """Build the part of the result that only a scenario has. Its durations count from the
        trigger."""
        observations = self._observer.finish()
        triggered_at = self._triggers.at
        removal_seconds = seconds_to_last_voter_removal(
            observations.voters, triggered_at - observations.began
        )
        since = triggered_at - load.began
        return Between(
            scenario=self._scenario.name,
            voters_before=self._voters_before,
            voters_after=len(self._state.voters),
            locks=self._state.locked,
            vote_left_seconds=removal_seconds,
            settled_seconds=self._reached_at and round(self._reached_at - triggered_at, 1),
            longest_stall_ms=find_longest_stall_ms(
                load.stalls_ms,
                since,
                math.inf if removal_seconds is None else since + removal_seconds + 1,
            ),
        )


def find_longest_stall_ms(stalls_ms: tuple[float, ...], since: float, until: float) -> float:
    """Return the longest stall that began between ``since`` and ``until``, which are seconds from
    the start of the load."""
    stalls = (stall for second, stall in enumerate(stalls_ms) if int(since) <= second <= until)
    return max(stalls, default=0.0)


def seconds_to_last_voter_removal(voters: tuple[VotersAt, ...], since: float) -> float | None:
    """Return the seconds from ``since`` to the last removal of a voter, or ``None`` if none was
    removed. ``voters`` is the observer's history, and ``since`` uses the observer's clock."""
    last = None
    for before, after in itertools.pairwise(voters):
        if after.at > since and set(before.voters) - set(after.voters):
            last = round(after.at - since, 2)
    return last


def build_scenario_mode(scenario: Scenario) -> RehearsalMode:
    """Build the mode that runs ``scenario`` instead of a deployment."""
    return RehearsalMode(
        "between deployments",
        scenario.about,
        self_joining=False,
        seconds_after=1.0,
        begin=lambda service: ScenarioRun(scenario, service),
        scenario=scenario,
    )


def build_unguarded_scenario_mode(scenario: Scenario) -> RehearsalMode:
    """Build the baseline mode that runs ``scenario`` with no locks and quorumshift disabled."""
    begin = functools.partial(ScenarioRun, scenario, guarded=False)
    description = f"{scenario.about}, with no locks"
    return RehearsalMode(
        "baseline",
        description,
        self_joining=False,
        seconds_after=1.0,
        begin=begin,
        scenario=scenario,
        guarded=False,
    )


def observe_service(ecs: EcsEngine, observer: Observer) -> ServiceState:
    """Combine ECS's running tasks with the observer's view of the cluster. Raises
    ``ReporterFailed`` if the observer has died."""
    snapshot = observer.snapshot()
    voters = [member for member in snapshot.members if member.standing is RaftRole.VOTER]
    return ServiceState(
        tasks=tuple(
            Task(task.address, task.place.zone, task.protected)
            for task in ecs.tasks()
            if task.wanted and task.pid is not None
        ),
        voters=frozenset(member.address for member in voters),
        silent=frozenset(member.address for member in voters if not member.answering),
        leader=snapshot.leader,
    )
