"""Defects that were found before, put back one at a time: the matrix finds each of them.

Each stands for a kind; the number is the item of the review that found it.
"""

from __future__ import annotations

import copy
import itertools
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

import pytest

import quorumshift.adapters.aws.client
import quorumshift.adapters.aws.logs
import quorumshift.domain.cluster.matching
import quorumshift.domain.handover.iteration
import quorumshift.domain.handover.locks
import quorumshift.domain.handover.search.space
import quorumshift.domain.recovery.rollback
import quorumshift.engines.codedeploy.groups
import quorumshift.usecases.handover
import quorumshift.usecases.hooks
import quorumshift.usecases.validating
import quorumshift.usecases.watchdog
import quorumshift.usecases.watching
import tasks.hooks
import tasks.notify_rolling_back
import tests.crash.calls
import tests.crash.world
from quorumshift.adapters.aws.alarms import AlarmConfiguration
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.handover.steps import LockCover
from quorumshift.domain.recovery.rollback import RollbackAssessment, RollbackDecision
from quorumshift.engines.codedeploy.starter import CodeDeployStarter
from quorumshift.usecases.ending import Finalizer, TrafficMeter
from quorumshift.usecases.periodic import PeriodicReconciler
from quorumshift.usecases.vote_locks import VoteLocks
from tests.crash import machines
from tests.crash.campaign import known_run, plain, run
from tests.crash.faults import Fault, Schedule, read
from tests.crash.world import BEGAN, World

pytestmark = pytest.mark.slow

Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def paths_are_found_anew() -> Iterator[None]:
    """Those that were found are kept, and a defect finds others."""
    forget()
    yield
    forget()


def forget() -> None:
    """The paths that are known."""
    quorumshift.domain.handover.search.space._get_cached_space.cache_clear()


def _calls(kind: str, by: str = "", operation: str = "") -> Iterable[Schedule]:
    """This fault at each call of a function, or of an operation."""
    return [
        (Fault(kind, call.number),)
        for call in plain().calls
        if by in ("", call.by) and operation in ("", call.operation)
    ]


def _at(kind: str, begin: float, end: float, apart: float = 2.0) -> Iterable[Schedule]:
    """This fault, and what belongs to it, at each of these seconds."""
    moments = [begin + apart * number for number in range(int((end - begin) / apart) + 1)]
    return [read(kind.replace("AT", f"{moment:g}")) for moment in moments]


def _slow_and_stopped() -> Iterable[Schedule]:
    """The execution is stopped while a slow CreateDeployment is under way."""
    (slow,) = (call for call in plain().calls if call.operation == "create_deployment")
    return [
        (Fault("slow", slow.number), Fault("stop:deploy", slow.at - BEGAN + late))
        for late in (1, 5)
    ]


def _unseen_and_next() -> Iterable[Schedule]:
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
    """2.1: what has succeeded is undone, whoever is next."""
    patch.setattr("quorumshift.usecases.retries.find_other_deployment", lambda *_: "")
    patch.setattr("quorumshift.usecases.retries.explain_lost_control", lambda *_: "")
    rule = quorumshift.domain.recovery.rollback.assess_rollback

    def judge(seen: Any) -> RollbackAssessment:
        if seen.deployment.progress is DeploymentStatus.SUCCEEDED:
            return RollbackAssessment(RollbackDecision.REVERSE_HANDOVER, "its votes are astray")
        return rule(seen)

    patch.setattr("quorumshift.usecases.watching.assess_rollback", judge)
    stop = quorumshift.usecases.watching.DeploymentMonitor.stop

    def always_stopped(*given: Any) -> Any:
        was_running, rollout = stop(*given)
        return was_running, replace(rollout, progress=DeploymentStatus.STOPPED)

    patch.setattr("quorumshift.usecases.watching.DeploymentMonitor.stop", always_stopped)


def what_passes_is_not_waited_for(patch: Patch) -> None:
    """2.2: an outage of minutes ends the deployment."""
    hasty = copy.deepcopy(machines.definition("deploy"))
    del hasty["States"]["PollDeployment"]["Catch"][0]
    patch.setattr(
        machines, "definition", lambda name: hasty if name == "deploy" else _definition(name)
    )
    gather = quorumshift.usecases.watching.DeploymentMonitor._observe_deployment

    def gathers(self: Any, *given: Any) -> Any:
        try:
            return gather(self, *given)
        except Transient as error:
            raise OSError(str(error)) from error

    patch.setattr("quorumshift.usecases.watching.DeploymentMonitor._observe_deployment", gathers)


_definition = machines.definition.__wrapped__


def nobody_keeps(patch: Patch) -> None:
    """2.2: what is left when everybody has died is nobody's."""
    init = World.__init__

    def without(self: World, *given: Any, **more: Any) -> None:
        init(self, *given, **more)
        self.keeps = False

    patch.setattr(World, "__init__", without)


def the_keeper_needs_codedeploy(patch: Patch) -> None:
    """2.2: locks are not renewed while deployments cannot be asked about."""
    patch.setattr(PeriodicReconciler, "_renew_expiring_locks", lambda self: None)


def locks_last_two_hours(patch: Patch) -> None:
    """2.2: nobody can renew them while AWS is out of order."""
    short = replace(tests.crash.world.SERVICE.policy, lock_minutes=120)
    patch.setattr(tests.crash.world, "SERVICE", replace(tests.crash.world.SERVICE, policy=short))


def the_way_back_unlocks_voters(patch: Patch) -> None:
    """2.3: a voter of green ends because its lock is given back."""
    patch.setattr("quorumshift.domain.handover.search.space.Space._may_release", lambda *_: True)
    patch.setattr(VoteLocks, "lock_all", lambda self, seen: None)


def green_votes_unlocked(patch: Patch) -> None:
    """A rollback ends that voter, and one lost task then costs the quorum."""
    patch.setattr(
        "quorumshift.domain.handover.obstacles._list_lock_variants",
        lambda situation: [(replace(situation, unlocked_green=True), LockCover.QUORUM)],
    )


def the_way_back_shrinks(patch: Patch) -> None:
    """2.3: with less than the minimum of voters it is content."""
    rule: Any = quorumshift.domain.handover.iteration.next_iteration

    def turns(look: Any, *given: Any, **more: Any) -> Any:
        *known, policy = given
        if look.stopped:
            policy = replace(policy, minimum_voters=1, tolerance=0)
        return rule(look, *known, policy, **more)

    patch.setattr("quorumshift.domain.handover.iteration.next_iteration", turns)
    patch.setattr(
        "quorumshift.domain.handover.planner.count_missing_voters", lambda scene: 0, raising=False
    )
    patch.setattr("quorumshift.domain.handover.path.count_missing_voters", lambda scene: 0)


def the_watchdog_looks_once(patch: Patch) -> None:
    """7: before the deployment has come to light."""
    patch.setattr(
        quorumshift.usecases.watchdog,
        "find_deployment",
        lambda deployments, clock, execution, since, ended: deployments.find_by_execution(
            execution, since
        ),
    )
    nobody_keeps(patch)


def the_sdk_repeats_what_is_done_once(patch: Patch) -> None:
    """8: and what the first try created is taken for another's."""
    patch.setattr(tests.crash.calls, "_ONCE", frozenset())

    def limited(self: Any, error: Exception, execution: str, since: str) -> Any:
        raise DeploymentActive("another deployment is under way") from error

    patch.setattr(CodeDeployStarter, "_adopt_after_refusal", limited)


def scaling_goes_on_whatever_it_was(patch: Patch) -> None:
    """9: restored to a constant."""
    patch.setattr(
        ServiceScaling, "resume", lambda self, deployment: bool(self._set_suspended(frozenset()))
    )


def locks_of_others_are_given_back(patch: Patch) -> None:
    """9: a person's protection is taken for ours."""
    patch.setattr("quorumshift.adapters.aws.ecs.service.find_external_expiry", lambda *_: None)
    patch.setattr("quorumshift.domain.handover.lock_record.find_external_expiry", lambda *_: None)
    patch.setattr(
        "quorumshift.adapters.aws.ecs.protection.minutes_to_restore",
        lambda record, locked_until, now: 0 if locked_until and locked_until > now else None,
    )


def hooks_take_an_error_of_aws_for_a_no(patch: Patch) -> None:
    """10: one transient error rolls the deployment back."""
    asked = quorumshift.usecases.hooks.run_hook

    def hasty(name: str, *given: Any) -> Any:
        question, answers, evidence, check, patience = given

        def once(deployment: str) -> Any:
            try:
                return check(deployment)
            except Transient as error:
                return HookResult(name, False, str(error))

        return asked(name, question, answers, evidence, once, patience)

    patch.setattr(tasks.hooks, "run_hook", hasty)


def skipping_is_asked_for_once(patch: Patch) -> None:
    """11: two that start in the same seconds."""
    known = copy.deepcopy(_definition("deploy"))
    known["States"]["SkipOrFail"]["Choices"] = []
    patch.setattr(
        machines, "definition", lambda name: known if name == "deploy" else _definition(name)
    )


def the_pace_forgets_the_history(patch: Patch) -> None:
    """12: looks every second, for as long as it takes."""
    patch.setattr(quorumshift.usecases.validating, "choose_poll_seconds", lambda asked, loops: 1)


def alarms_that_are_off_ring(patch: Patch) -> None:
    """14: two readers of one setting."""
    rule = quorumshift.engines.codedeploy.groups.parse_alarm_configuration
    patch.setattr(
        "quorumshift.engines.codedeploy.groups.parse_alarm_configuration",
        lambda *arguments: AlarmConfiguration(rule(*arguments).names, off=False),
    )


def who_serves_is_said_unmeasured(patch: Patch) -> None:
    """15: by the plan, and not by the listener."""
    patch.setattr(TrafficMeter, "require", lambda self, revision: f"{revision} serves")


def an_empty_page_is_the_last(patch: Patch) -> None:
    """16: and what the hook found is not told."""

    def lines(self: Any, deployment: str) -> list[str]:
        page = self._logs.get_log_events(
            logGroupName=self._group, logStreamName=deployment, startFromHead=True
        )
        return [event["message"] for event in page["events"]]

    patch.setattr(quorumshift.adapters.aws.logs.EvidenceLog, "_read_lines", lines)


def an_empty_answer_is_an_answer(patch: Patch) -> None:
    """17: what a proxy said is read as AWS's."""
    patch.setattr(quorumshift.adapters.aws.client, "AwsResponse", lambda operation, answer: answer)


def nobody_is_told_that_it_goes_back(patch: Patch) -> None:
    """18: a message that no test misses."""
    patch.setattr(
        tasks.notify_rolling_back, "handler", lambda event, context: {"subject": "rolling back"}
    )


def an_end_unlocks_what_runs(patch: Patch) -> None:
    """2.1: without a look at who is under way, and whose the votes are."""

    def clean_up(self: Finalizer, deployment: str) -> str:
        seen = self.observer.observe(None)
        self.locks.release(quorumshift.domain.handover.locks.list_nodes_with_our_lock(seen))
        return ""

    patch.setattr(Finalizer, "clean_up", clean_up)


def alarms_of_the_raft_are_not_read(patch: Patch) -> None:
    """Blue ends though the cluster takes no writes."""
    for where in ("handover.obstacles", "cluster.health"):
        patch.setattr(f"quorumshift.domain.{where}.alarms", lambda observation: ())


def a_task_is_the_voter_whose_address_it_has(patch: Patch) -> None:
    """It runs, so the dead voter at its address is taken for healthy."""
    rule = quorumshift.domain.cluster.matching.build_cluster_observation

    def combines(**given: Any) -> Any:
        tasks = [replace(task, successor=False) for task in given.pop("tasks")]
        seen = rule(tasks=tasks, **given)
        told = next((one.report for one in seen.nodes if one.report), None)
        as_if = [
            replace(one, report=told and replace(told, raft_id=one.raft_id or ""))
            for one in seen.nodes
        ]
        pairs = zip(seen.nodes, as_if, strict=True)
        has = [b if a.ready and a in seen.voters and not a.report else a for a, b in pairs]
        return replace(seen, nodes=tuple(has))

    patch.setattr("quorumshift.usecases.observer.build_cluster_observation", combines)


def votes_are_locked_for_deployments_alone(patch: Patch) -> None:
    """Then somebody wants fewer tasks, and ECS ends the quorum."""

    def release(self: VoteLocks, seen: ClusterObservation) -> None:
        if ours := quorumshift.domain.handover.locks.list_nodes_with_our_lock(seen):
            self.release(ours)

    patch.setattr(VoteLocks, "keep_only_needed_locks", release)
    turns = quorumshift.domain.handover.iteration
    patch.setattr(turns, "with_votes_locked", lambda facts, found: found)


def locks_go_where_nobody_tells_who_votes(patch: Patch) -> None:
    """Found by the soak: the locks of all that vote were in the way of the first of nobody's."""

    def all_of_them(observation: Any, fit: Any, places: int) -> list[Any]:
        return (
            list(quorumshift.domain.handover.locks.list_nodes_with_our_lock(observation))
            if not fit
            else []
        )

    patch.setattr(quorumshift.domain.handover.locks, "_choose_locks_to_release", all_of_them)


def _unseen_before_the_end() -> Iterator[Schedule]:
    """The nodes answer nobody while blue's time runs out, and then somebody stops it. When the
    looks are made hangs on how long AWS was silent before."""
    for late, begin in itertools.product((6, 12, 18), range(93, 103)):
        text = f"outage:ecs@20+{late} outage:raft@{begin}+28 stop:deployment@{begin + 28}"
        yield read(text)


PLANTED: dict[Callable[[Patch], None], tuple[str, Callable[[], Iterable[Schedule]]]] = {
    nothing_asks_how_it_ended: ("", lambda: _unseen_and_next()),
    what_passes_is_not_waited_for: ("deployed", lambda: _at("outage:ecs@AT+240", 20, 90, 10)),
    nobody_keeps: ("astray", lambda: _at("outage:all@AT+5000 stop:deploy@AT", 60, 100, 10)),
    the_keeper_needs_codedeploy: ("quorum", lambda: _at("outage:codedeploy@AT+40000", 60, 68, 4)),
    locks_last_two_hours: ("quorum", lambda: _at("outage:all@AT+10800", 60, 68, 4)),
    the_way_back_unlocks_voters: ("minimum", lambda: _at("stop:deployment@AT", 80, 115)),
    green_votes_unlocked: ("exposed", lambda: [()]),
    the_way_back_shrinks: ("minimum", lambda: _at("stop:deployment@AT task@AT", 56, 76)),
    an_end_unlocks_what_runs: ("", lambda: _at("stop:deploy@AT", 60, 110, 5)),
    the_watchdog_looks_once: ("", lambda: _slow_and_stopped()),
    the_sdk_repeats_what_is_done_once: (
        "deployed",
        lambda: _calls("lost", operation="create_deployment"),
    ),
    scaling_goes_on_whatever_it_was: ("astray", lambda: [()]),
    locks_of_others_are_given_back: ("overruled", lambda: _at("protect@AT+9000", 0.5, 4.5)),
    hooks_take_an_error_of_aws_for_a_no: (
        "deployed",
        lambda: _calls("refused", operation="describe_services"),
    ),
    skipping_is_asked_for_once: ("skips", lambda: _at("skip@AT", 0, 3, 0.2)),
    the_pace_forgets_the_history: ("history", lambda: [read("protect@75+9000#2")]),
    alarms_that_are_off_ring: ("deployed", lambda: _at("silenced@AT+600", 10, 60, 10)),
    who_serves_is_said_unmeasured: ("serves", lambda: _at("misled@AT+90", 95, 125, 5)),
    an_empty_page_is_the_last: ("reason", lambda: _calls("denied", "AfterInstall")),
    an_empty_answer_is_an_answer: ("", lambda: _calls("strange", "PollDeployment")),
    nobody_is_told_that_it_goes_back: ("announced", lambda: _at("stop:deployment@AT", 20, 60, 20)),
    alarms_of_the_raft_are_not_read: ("writes", lambda: _at("nospace@AT+600#2", 60, 66, 2)),
    a_task_is_the_voter_whose_address_it_has: ("", lambda: _at("reused@AT#3", 72, 96, 4)),
    votes_are_locked_for_deployments_alone: ("astray", lambda: [()]),
    locks_go_where_nobody_tells_who_votes: ("quorum", lambda: _unseen_before_the_end()),
}
"""The defect → the kind of what it makes go wrong (empty: any), and the schedules that show it."""


@pytest.mark.parametrize("defect", PLANTED, ids=lambda defect: defect.__name__)
def test_the_matrix_finds_what_was_found_before(
    defect: Callable[[Patch], None], monkeypatch: Patch
) -> None:
    kind, make = PLANTED[defect]
    schedules = list(make())
    defect(monkeypatch)
    found = (wrong for schedule in schedules for wrong in run(schedule).kinds)
    assert any(kind in ("", each) for each in found), f"not by any of {len(schedules)} schedules"


@pytest.mark.parametrize("defect", PLANTED, ids=lambda defect: defect.__name__)
def test_none_of_those_schedules_goes_wrong_without_its_defect(
    defect: Callable[[Patch], None],
) -> None:
    _, schedules = PLANTED[defect]
    for schedule in schedules():
        ran = run(schedule, known=known_run(schedule))
        assert not ran.wrong, ran
