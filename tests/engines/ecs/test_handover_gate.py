"""ECS waits with the end of tasks until their votes are elsewhere, in both directions."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Alarm, DeploymentStatus
from quorumshift.domain.handover.steps import HandoverInput, awaits_answer
from quorumshift.domain.recovery.periodic import WATCHDOG_GRACE_SECONDS
from quorumshift.domain.recovery.rollback import ReverseHandovers
from quorumshift.engines.ecs.handover_gate import HandoverGate
from quorumshift.engines.ecs.hook_call import HookCall, HookReply, HookStatus
from quorumshift.usecases.observer import Observer
from tests.usecases.service import DEPLOYMENT, MemoryService

LAST = HookCall(DEPLOYMENT, "POST_PRODUCTION_TRAFFIC_SHIFT", waited=300)
YES, NO = HookReply(HookStatus.SUCCEEDED), HookReply(HookStatus.FAILED)


@dataclass
class MemoryHandovers:
    """``ends``: how the handover to green ends, when it does."""

    ends: bool | None = None
    running: bool = False
    started: list[str] = field(default_factory=list)
    rolling_back: list[str] = field(default_factory=list)

    def start(self, deployment: str, hook: str, goal: Colour) -> bool:
        self.started.append(goal.value)
        return True

    def succeeded(self, deployment: str, by: float) -> bool | None:
        return self.ends

    def state(self, deployment: str) -> ReverseHandovers:
        return ReverseHandovers(running=self.running)

    def hand_back(self, deployment: str) -> None:
        """Of a deployment that was stopped."""
        self.rolling_back.append(deployment)
        self.started.append(Colour.BLUE.value)


@dataclass
class MemoryAlarms:
    firing: bool = False

    def describe(self) -> tuple[Alarm, ...]:
        return Alarm("quiet", firing=False), Alarm("errors", self.firing)


@pytest.fixture
def service() -> MemoryService:
    return MemoryService()


@pytest.fixture
def handovers() -> MemoryHandovers:
    return MemoryHandovers()


@pytest.fixture
def votes(service: MemoryService, handovers: MemoryHandovers) -> HandoverGate:
    observer = Observer(service, service.raft, service.clock, Policy())
    return HandoverGate(observer, service, handovers, service.clock, 5, bool, bool, MemoryAlarms())


def test_green_is_watched_before_the_votes_move(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    call, pauses = replace(LAST, waited=0), []
    while (reply := votes.answer(call)).waited != call.waited:
        pauses.append(reply.retry_seconds)
        call = replace(call, waited=reply.waited)
        assert bool(handovers.started) is (call.waited == 0)
        if call.waited == 300:
            break
    assert sum(pauses) == 300


def test_a_day_of_watching_leaves_the_votes_their_hour(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    """ECS gives the hook that hour and no more, and each call takes some seconds by itself."""
    votes = replace(votes, watch_minutes=1380)
    call, began = replace(LAST, waited=0), service.clock.now()
    while not handovers.started:
        reply = votes.answer(call)
        call = replace(call, waited=reply.waited, since=reply.since)
        service.cluster.now += reply.retry_seconds + 4
    assert 0 <= service.clock.now() - began - 1380 * 60 <= 120


def test_ecs_hears_how_the_handover_ended(votes: HandoverGate, handovers: MemoryHandovers) -> None:
    reply = votes.answer(LAST)
    assert (reply.status, reply.waited) == (HookStatus.IN_PROGRESS, 300)
    handovers.ends = True
    assert votes.answer(LAST) == YES
    handovers.ends = False
    assert votes.answer(LAST) == NO
    assert {*handovers.started} == {"green"}


def answer_in_alarm(votes: HandoverGate, service: MemoryService, **how: Any) -> HookReply:
    """Of a deployment of ours, unless ``how`` says otherwise."""
    service.rollout = replace(service.rollout, **{"revision": 2} | how)
    return replace(votes, alarms=MemoryAlarms(firing=True)).answer(LAST)


@pytest.mark.parametrize("irreversible", [False, True])
def test_no_handover_begins_while_an_alarm_rings(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, irreversible: bool
) -> None:
    reply = answer_in_alarm(votes, service, irreversible=irreversible)
    assert (reply.status, reply.waited, reply.retry_seconds) == (HookStatus.IN_PROGRESS, 300, 15)
    assert not handovers.started
    votes.answer(LAST)
    assert handovers.started


def test_a_handover_that_runs_is_followed_though_an_alarm_rings(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.running, began = True, service.clock.now()
    assert answer_in_alarm(votes, service).retry_seconds == 5
    assert service.clock.now() > began, "it waited for the handover's end"


def test_blue_does_not_end_while_an_alarm_rings(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.ends = True
    reply = answer_in_alarm(votes, service)
    assert (reply.status, reply.waited, reply.retry_seconds) == (HookStatus.IN_PROGRESS, 300, 15)
    assert votes.answer(LAST) == YES


def test_an_alarm_holds_back_no_no(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.ends = False
    assert answer_in_alarm(votes, service) == NO


@pytest.mark.parametrize(
    "how", [{"revision": None}, {"ignores_alarms": True}, {"irreversible": True}]
)
def test_no_alarm_holds_a_deployment_that_the_poll_would_not_stop(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, how: dict[str, Any]
) -> None:
    handovers.ends = True
    assert answer_in_alarm(votes, service, **how) == YES


def test_a_new_service_has_no_votes_to_move(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    service.rollout = replace(service.rollout, creates_service=True)
    assert votes.answer(replace(LAST, waited=0)) == YES
    assert not handovers.started


def test_a_deployment_that_was_stopped_gets_no_handover(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    service.rollout = replace(service.rollout, progress=DeploymentStatus.STOPPED)
    assert votes.answer(LAST) == NO
    assert not handovers.started


def test_on_the_way_forward_the_shift_is_free(votes: HandoverGate) -> None:
    assert votes.answer(HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT")) == YES


@pytest.mark.parametrize("stage", ["TEST_TRAFFIC_SHIFT", "RECONCILE_SERVICE"])
def test_green_ends_when_its_vote_is_back(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, stage: str
) -> None:
    call = HookCall(DEPLOYMENT, stage, is_rollback=True)
    assert votes.answer(call) == YES
    service.raft.admit("g1", ["b1"])
    assert votes.answer(call).status is HookStatus.IN_PROGRESS
    assert {*handovers.started} == {"blue"}
    assert bool(handovers.rolling_back) is (stage != "RECONCILE_SERVICE")


@pytest.mark.parametrize("progress", [DeploymentStatus.RUNNING, DeploymentStatus.STOPPED])
def test_if_the_call_does_not_say_which_way_it_goes_the_deployment_does(
    votes: HandoverGate, service: MemoryService, progress: DeploymentStatus
) -> None:
    service.raft.admit("g1", ["b1"])
    service.rollout = replace(service.rollout, progress=progress)
    reply = votes.answer(HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT", is_rollback=None))
    assert (reply == YES) is (progress is DeploymentStatus.RUNNING)


def test_without_a_quorum_nothing_ends(votes: HandoverGate, service: MemoryService) -> None:
    for address in ("b1", "b2"):
        service.kill(address)
    call = HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT", is_rollback=True)
    assert votes.answer(call).status is HookStatus.IN_PROGRESS


def test_the_last_pause_is_what_is_left_of_the_watch(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    reply = votes.answer(replace(LAST, waited=299))
    assert (reply.retry_seconds, reply.waited, handovers.started) == (1, 300, [])


@pytest.mark.parametrize(
    ("ago", "status", "took"),
    [(0, HookStatus.IN_PROGRESS, 50), (WATCHDOG_GRACE_SECONDS - 7, HookStatus.FAILED, 7)],
)
def test_a_call_waits_a_while_whether_the_watchdog_resumes_a_stopped_handover(
    votes: HandoverGate, handovers: MemoryHandovers, ago: float, status: HookStatus, took: float
) -> None:
    began = votes.clock.now()
    handovers.succeeded = lambda deployment, by: None if began - ago > by else False
    assert (votes.answer(LAST).status, votes.clock.now() - began) == (status, took)


def test_no_vote_moves_before_the_metrics_were_good(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    reply = replace(votes, votes_may_move=lambda _: False).answer(LAST)
    assert (reply.status, handovers.started) == (HookStatus.IN_PROGRESS, [])


@pytest.mark.parametrize(
    ("hook", "goal", "awaits"),
    [
        ("hook-1", "blue", True),
        ("returned", "green", True),
        ("returned", "blue", False),
        ("", "blue", False),
    ],
)
def test_the_input_of_an_execution_says_whether_it_owes_an_answer(
    hook: str, goal: str, awaits: bool
) -> None:
    asked = HandoverInput.read({"lifecycleEventHookExecutionId": hook, "goal": goal})
    assert awaits_answer(asked) is awaits
