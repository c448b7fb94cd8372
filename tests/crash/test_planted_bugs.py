"""Tests that the crash matrix catches known bugs, by patching them back in one at a time.

Each planted bug represents a class of bugs, and its function's docstring describes the faulty
behaviour. ``faults.py`` explains the schedules: ``outage:ecs@20+240`` takes ECS down at second 20,
for 240 seconds. A result's ``kinds`` names the violated invariants, and ``wrong`` describes them.

The invariants: ``deployed`` (the deployment should have succeeded), ``astray`` (unfinished
cleanup), ``minimum`` (too few healthy voters), ``exposed`` (an unlocked voter), ``overruled`` (an
operator's protection was overridden), ``skips`` (an execution failed instead of skipping),
``history`` (too many execution events) and ``writes`` (blue may stop while writes are rejected).
``serves``, ``reason`` and ``announced`` are false, incomplete and missing notifications.
"""

import copy
import itertools
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

import pytest

import quorumshift.adapters.aws.client
import quorumshift.adapters.aws.logs
import quorumshift.domain.cluster.matching
import quorumshift.domain.deployment.rollback
import quorumshift.domain.handover.iteration
import quorumshift.domain.handover.locks
import quorumshift.domain.handover.search.space
import quorumshift.engines.codedeploy.groups
import quorumshift.usecases.cluster.handover
import quorumshift.usecases.deployment.hooks
import quorumshift.usecases.deployment.poll_deployment
import quorumshift.usecases.deployment.validate_request
import quorumshift.usecases.repairs.watchdog
import tasks.hooks
import tasks.notify_rolling_back
import tests.crash.calls
import tests.crash.world
from quorumshift.adapters.aws.alarms import AlarmConfiguration
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.deployment.rollback import RollbackAssessment, RollbackDecision
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.handover.steps import LockCover
from quorumshift.engines.codedeploy.starter import CodeDeployStarter
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.ending import Finalizer, TrafficMeter
from quorumshift.usecases.repairs.periodic import PeriodicReconciler
from tests.crash import machines
from tests.crash.campaign import known_run, plain, run
from tests.crash.faults import Fault, Schedule, read
from tests.crash.world import BEGAN, World

pytestmark = pytest.mark.slow

Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def paths_are_found_anew() -> Iterator[None]:
    """Clear the planner's cache around each test, because a planted bug changes the paths it
    finds."""
    clear_planner_cache()
    yield
    clear_planner_cache()


def clear_planner_cache() -> None:
    quorumshift.domain.handover.search.space._get_cached_space.cache_clear()


def _build_call_faults(kind: str, by: str = "", operation: str = "") -> Iterable[Schedule]:
    """Return a schedule with this fault for each call by the function ``by``, or of
    ``operation``."""
    return [
        (Fault(kind, call.number),)
        for call in plain().calls
        if by in ("", call.by) and operation in ("", call.operation)
    ]


def _sweep_times(
    template: str, begin: float, end: float, interval: float = 2.0
) -> Iterable[Schedule]:
    """Return a schedule for each time from ``begin`` to ``end``, which replaces ``AT``."""
    moments = [begin + interval * number for number in range(int((end - begin) / interval) + 1)]
    return [read(template.replace("AT", f"{moment:g}")) for moment in moments]


def _abort_during_slow_create() -> Iterable[Schedule]:
    """The execution is stopped while a slow CreateDeployment is under way."""
    (slow,) = (call for call in plain().calls if call.operation == "create_deployment")
    return [
        (Fault("slow", slow.number), Fault("stop:deploy", slow.at - BEGAN + late))
        for late in (1, 5)
    ]


def _fail_last_poll_and_redeploy() -> Iterable[Schedule]:
    """The poll that would have seen the success fails, and another deployment is started."""
    last = max(call.at for call in plain().calls if call.by == "PollDeployment")
    polls = [call for call in plain().calls if call.by == "PollDeployment" and call.at > last - 5]
    return [
        (Fault("denied", call.number), Fault("second", call.at - BEGAN + later))
        for call in polls[::3]
        for later in (1.0, 20.0)
    ]


# The defects


def nothing_asks_how_it_ended(patch: Patch) -> None:
    """Roll back a deployment that has succeeded, even if another one has started."""
    patch.setattr("quorumshift.usecases.retries.find_other_deployment", lambda *_: "")
    patch.setattr("quorumshift.usecases.retries.explain_lost_control", lambda *_: "")
    original = quorumshift.domain.deployment.rollback.assess_rollback

    def judge(observation: Any) -> RollbackAssessment:
        if observation.deployment.progress is DeploymentStatus.SUCCEEDED:
            return RollbackAssessment(RollbackDecision.REVERSE_HANDOVER, "its votes are astray")
        return original(observation)

    patch.setattr("quorumshift.usecases.deployment.poll_deployment.assess_rollback", judge)
    stop = quorumshift.usecases.deployment.poll_deployment.DeploymentMonitor.stop

    def always_stopped(*args: Any) -> Any:
        was_running, rollout = stop(*args)
        return was_running, replace(rollout, progress=DeploymentStatus.STOPPED)

    patch.setattr(
        "quorumshift.usecases.deployment.poll_deployment.DeploymentMonitor.stop", always_stopped
    )


def what_passes_is_not_waited_for(patch: Patch) -> None:
    """Fail the deployment on a transient outage of a few minutes."""
    definition = copy.deepcopy(machines.definition("deploy"))
    del definition["States"]["PollDeployment"]["Catch"][0]
    patch.setattr(
        machines, "definition", lambda name: definition if name == "deploy" else _definition(name)
    )
    original = quorumshift.usecases.deployment.poll_deployment.DeploymentMonitor._observe_deployment

    def observe_without_retry(self: Any, *args: Any) -> Any:
        try:
            return original(self, *args)
        except Transient as error:
            raise OSError(str(error)) from error

    patch.setattr(
        "quorumshift.usecases.deployment.poll_deployment.DeploymentMonitor._observe_deployment",
        observe_without_retry,
    )


_definition = machines.definition.__wrapped__


def nobody_keeps(patch: Patch) -> None:
    """Disable the periodic reconciler, so that nothing cleans up after the executions have died."""
    init = World.__init__

    def init_without_reconciler(self: World, *args: Any, **kwargs: Any) -> None:
        init(self, *args, **kwargs)
        self.keeps = False

    patch.setattr(World, "__init__", init_without_reconciler)


def the_keeper_needs_codedeploy(patch: Patch) -> None:
    """Don't renew locks while CodeDeploy is unreachable."""
    patch.setattr(PeriodicReconciler, "_renew_expiring_locks", lambda self: None)


def locks_last_two_hours(patch: Patch) -> None:
    """Shorten the locks, so that they expire during a long AWS outage."""
    short = replace(tests.crash.world.SERVICE.policy, lock_minutes=120)
    patch.setattr(tests.crash.world, "SERVICE", replace(tests.crash.world.SERVICE, policy=short))


def the_way_back_unlocks_voters(patch: Patch) -> None:
    """Release green voters in a reverse handover, so that the rollback stops them."""
    patch.setattr("quorumshift.domain.handover.search.space.Space._may_release", lambda *_: True)
    patch.setattr(VoteLocks, "lock_all", lambda self, observation: None)


def green_votes_unlocked(patch: Patch) -> None:
    """Let a green node vote without a lock. A rollback and one lost task then cost the quorum."""
    patch.setattr(
        "quorumshift.domain.handover.obstacles._list_lock_variants",
        lambda situation: [(replace(situation, unlocked_green=True), LockCover.QUORUM)],
    )


def the_way_back_shrinks(patch: Patch) -> None:
    """Let a reverse handover finish with fewer than the minimum number of voters."""
    original: Any = quorumshift.domain.handover.iteration.next_iteration

    def next_iteration(poll: Any, *args: Any, **kwargs: Any) -> Any:
        *other_args, policy = args
        if poll.stopped:
            policy = replace(policy, minimum_voters=1, tolerance=0)
        return original(poll, *other_args, policy, **kwargs)

    patch.setattr("quorumshift.domain.handover.iteration.next_iteration", next_iteration)
    patch.setattr(
        "quorumshift.domain.handover.planner.count_missing_voters", lambda scene: 0, raising=False
    )
    patch.setattr("quorumshift.domain.handover.path.count_missing_voters", lambda scene: 0)


def the_watchdog_looks_once(patch: Patch) -> None:
    """Make the watchdog search only once, so that it misses a deployment that appears late."""
    patch.setattr(
        quorumshift.usecases.repairs.watchdog,
        "find_deployment",
        lambda deployments, clock, execution, since, ended: deployments.find_by_execution(
            execution, since
        ),
    )
    nobody_keeps(patch)


def the_sdk_repeats_what_is_done_once(patch: Patch) -> None:
    """Retry CreateDeployment, and mistake the first attempt's deployment for someone else's."""
    patch.setattr(tests.crash.calls, "_ONCE", frozenset())

    def limited(self: Any, error: Exception, execution: str, since: str) -> Any:
        raise DeploymentActive("another deployment is under way") from error

    patch.setattr(CodeDeployStarter, "_adopt_after_refusal", limited)


def scaling_goes_on_whatever_it_was(patch: Patch) -> None:
    """Resume all auto scaling activities, even those that were suspended before the deployment."""
    patch.setattr(
        ServiceScaling, "resume", lambda self, deployment: bool(self._set_suspended(frozenset()))
    )


def locks_of_others_are_given_back(patch: Patch) -> None:
    """Mistake an operator's task protection for a lock, and release it."""
    patch.setattr("quorumshift.adapters.aws.ecs.service.find_external_expiry", lambda *_: None)
    patch.setattr("quorumshift.domain.handover.lock_record.find_external_expiry", lambda *_: None)
    patch.setattr(
        "quorumshift.adapters.aws.ecs.protection.minutes_to_give_back",
        lambda record, locked_until, now: 0 if locked_until and locked_until > now else None,
    )


def hooks_take_an_error_of_aws_for_a_no(patch: Patch) -> None:
    """Fail a hook on one transient AWS error, which rolls the deployment back."""
    original = quorumshift.usecases.deployment.hooks.run_hook

    def run_hook_without_retry(name: str, *args: Any) -> Any:
        question, answers, evidence, check, timeout = args

        def once(deployment: str) -> Any:
            try:
                return check(deployment)
            except Transient as error:
                return HookResult(name, False, str(error))

        return original(name, question, answers, evidence, once, timeout)

    patch.setattr(tasks.hooks, "run_hook", run_hook_without_retry)


def skipping_is_asked_for_once(patch: Patch) -> None:
    """Apply ``whenBusy: skip`` only at the start, so that an execution that loses a race fails."""
    definition = copy.deepcopy(_definition("deploy"))
    definition["States"]["SkipOrFail"]["Choices"] = []
    patch.setattr(
        machines, "definition", lambda name: definition if name == "deploy" else _definition(name)
    )


def the_pace_forgets_the_history(patch: Patch) -> None:
    """Poll every second, so that a long deployment exceeds the execution history quota."""
    patch.setattr(
        quorumshift.usecases.deployment.validate_request,
        "choose_poll_seconds",
        lambda asked, loops: 1,
    )


def alarms_that_are_off_ring(patch: Patch) -> None:
    """Act on alarms that are disabled in the deployment group."""
    original = quorumshift.engines.codedeploy.groups.parse_alarm_configuration
    patch.setattr(
        "quorumshift.engines.codedeploy.groups.parse_alarm_configuration",
        lambda *arguments: AlarmConfiguration(original(*arguments).names, off=False),
    )


def who_serves_is_said_unmeasured(patch: Patch) -> None:
    """Report which revision serves traffic without reading the listener."""
    patch.setattr(TrafficMeter, "require", lambda self, revision: f"{revision} serves")


def an_empty_page_is_the_last(patch: Patch) -> None:
    """Stop reading the evidence log at an empty page, so that a hook's failure isn't explained."""

    def lines(self: Any, deployment: str) -> list[str]:
        page = self._logs.get_log_events(
            logGroupName=self._group, logStreamName=deployment, startFromHead=True
        )
        return [event["message"] for event in page["events"]]

    patch.setattr(quorumshift.adapters.aws.logs.EvidenceLog, "_read_lines", lines)


def an_empty_answer_is_an_answer(patch: Patch) -> None:
    """Accept a proxy's empty response as if it came from AWS."""
    patch.setattr(quorumshift.adapters.aws.client, "AwsResponse", lambda operation, answer: answer)


def nobody_is_told_that_it_goes_back(patch: Patch) -> None:
    """Don't send the notification that announces a rollback."""
    patch.setattr(
        tasks.notify_rolling_back, "handler", lambda event, context: {"subject": "rolling back"}
    )


def an_end_unlocks_what_runs(patch: Patch) -> None:
    """Release every lock during cleanup, regardless of active deployments and of which nodes
    vote."""

    def clean_up(self: Finalizer, deployment: str) -> str:
        observation = self.observer.observe(None)
        self.locks.release(quorumshift.domain.handover.locks.list_nodes_with_our_lock(observation))
        return ""

    patch.setattr(Finalizer, "clean_up", clean_up)


def alarms_of_the_raft_are_not_read(patch: Patch) -> None:
    """Ignore the server's own alarms, so that blue is terminated while the cluster rejects
    writes."""
    for where in ("handover.obstacles", "cluster.health"):
        patch.setattr(f"quorumshift.domain.{where}.describe_server_alarms", lambda observation: ())


def a_task_is_the_voter_whose_address_it_has(patch: Patch) -> None:
    """Treat a dead voter as healthy if a new task is running at its address."""
    original = quorumshift.domain.cluster.matching.build_cluster_observation

    def build_observation(**kwargs: Any) -> Any:
        tasks = [replace(task, successor=False) for task in kwargs.pop("tasks")]
        observation = original(tasks=tasks, **kwargs)
        report = next((node.report for node in observation.nodes if node.report), None)
        responding = [
            replace(node, report=report and replace(report, raft_id=node.raft_id or ""))
            for node in observation.nodes
        ]
        pairs = zip(observation.nodes, responding, strict=True)
        nodes = [
            faked if real.ready and real in observation.voters and not real.report else real
            for real, faked in pairs
        ]
        return replace(observation, nodes=tuple(nodes))

    patch.setattr(
        "quorumshift.usecases.cluster.observer.build_cluster_observation", build_observation
    )


def votes_are_locked_for_deployments_alone(patch: Patch) -> None:
    """Release the voters between deployments, so that a scale-in could cost the quorum."""

    def release(self: VoteLocks, observation: ClusterObservation) -> None:
        if ours := quorumshift.domain.handover.locks.list_nodes_with_our_lock(observation):
            self.release(ours)

    patch.setattr(VoteLocks, "keep_only_needed_locks", release)
    iteration = quorumshift.domain.handover.iteration
    patch.setattr(iteration, "with_votes_locked", lambda facts, planned: planned)
    patch.setattr(tests.crash.world, "LONGEST_SECONDS", 600)  # the reconciler never gives up


def locks_go_where_nobody_tells_who_votes(patch: Patch) -> None:
    """Release every lock to free up protection slots when no node reports who the voters are."""

    def choose_all_locks(observation: Any, fit: Any, places: int) -> list[Any]:
        return (
            list(quorumshift.domain.handover.locks.list_nodes_with_our_lock(observation))
            if not fit
            else []
        )

    patch.setattr(quorumshift.domain.handover.locks, "_choose_locks_to_release", choose_all_locks)


def _stop_after_raft_outage() -> Iterator[Schedule]:
    """The nodes are unreachable just before blue is terminated, and then an operator stops the
    deployment. An earlier ECS outage of varying length shifts the times of the polls."""
    for late, begin in itertools.product((6, 12, 18), range(93, 103)):
        text = f"outage:ecs@20+{late} outage:raft@{begin}+28 stop:deployment@{begin + 28}"
        yield read(text)


PLANTED: dict[Callable[[Patch], None], tuple[str, Callable[[], Iterable[Schedule]]]] = {
    nothing_asks_how_it_ended: ("", lambda: _fail_last_poll_and_redeploy()),
    what_passes_is_not_waited_for: (
        "deployed",
        lambda: _sweep_times("outage:ecs@AT+240", 20, 90, 10),
    ),
    nobody_keeps: (
        "astray",
        lambda: _sweep_times("outage:all@AT+5000 stop:deploy@AT", 60, 100, 10),
    ),
    the_keeper_needs_codedeploy: (
        "quorum",
        lambda: _sweep_times("outage:codedeploy@AT+40000", 60, 68, 4),
    ),
    locks_last_two_hours: ("quorum", lambda: _sweep_times("outage:all@AT+10800", 60, 68, 4)),
    the_way_back_unlocks_voters: ("minimum", lambda: _sweep_times("stop:deployment@AT", 80, 115)),
    green_votes_unlocked: ("exposed", lambda: [()]),
    the_way_back_shrinks: ("minimum", lambda: _sweep_times("stop:deployment@AT task@AT", 56, 76)),
    an_end_unlocks_what_runs: ("", lambda: _sweep_times("stop:deploy@AT", 60, 110, 5)),
    the_watchdog_looks_once: ("", lambda: _abort_during_slow_create()),
    the_sdk_repeats_what_is_done_once: (
        "deployed",
        lambda: _build_call_faults("lost", operation="create_deployment"),
    ),
    scaling_goes_on_whatever_it_was: ("astray", lambda: [()]),
    locks_of_others_are_given_back: (
        "overruled",
        lambda: _sweep_times("protect@AT+9000", 0.5, 4.5),
    ),
    hooks_take_an_error_of_aws_for_a_no: (
        "deployed",
        lambda: _build_call_faults("refused", operation="describe_services"),
    ),
    skipping_is_asked_for_once: ("skips", lambda: _sweep_times("skip@AT", 0, 3, 0.2)),
    the_pace_forgets_the_history: ("history", lambda: [read("protect@75+9000#2")]),
    alarms_that_are_off_ring: ("deployed", lambda: _sweep_times("silenced@AT+600", 10, 60, 10)),
    who_serves_is_said_unmeasured: ("serves", lambda: _sweep_times("misled@AT+90", 95, 125, 5)),
    an_empty_page_is_the_last: ("reason", lambda: _build_call_faults("denied", "AfterInstall")),
    an_empty_answer_is_an_answer: ("", lambda: _build_call_faults("strange", "PollDeployment")),
    nobody_is_told_that_it_goes_back: (
        "announced",
        lambda: _sweep_times("stop:deployment@AT", 20, 60, 20),
    ),
    alarms_of_the_raft_are_not_read: (
        "writes",
        lambda: _sweep_times("nospace@AT+600#2", 60, 66, 2),
    ),
    a_task_is_the_voter_whose_address_it_has: ("", lambda: _sweep_times("reused@AT#3", 72, 96, 4)),
    votes_are_locked_for_deployments_alone: ("astray", lambda: [()]),
    locks_go_where_nobody_tells_who_votes: ("quorum", lambda: _stop_after_raft_outage()),
}
"""For each bug: the invariant that it violates (empty for any), and the schedules that expose
it."""


@pytest.mark.parametrize("defect", PLANTED, ids=lambda defect: defect.__name__)
def test_planted_bug_violates_the_expected_invariant(
    defect: Callable[[Patch], None], monkeypatch: Patch
) -> None:
    kind, build_schedules = PLANTED[defect]
    schedules = list(build_schedules())
    defect(monkeypatch)
    violated = (wrong for schedule in schedules for wrong in run(schedule).kinds)
    assert any(kind in ("", name) for name in violated), f"not by any of {len(schedules)} schedules"


@pytest.mark.parametrize("defect", PLANTED, ids=lambda defect: defect.__name__)
def test_schedules_break_no_invariant_without_their_planted_bug(
    defect: Callable[[Patch], None],
) -> None:
    _, schedules = PLANTED[defect]
    for schedule in schedules():
        ran = run(schedule, known=known_run(schedule))
        assert not ran.wrong, ran
