"""Tests the lifecycle hook that makes ECS wait for a handover, or a reverse handover, before it
stops tasks.

The handover starts after a *watch period*, in which green serves all traffic (300 seconds here).
``b1`` is a blue node, and ``g1`` a green one.

``votes.answer`` invokes the hook, and ``service.rollout`` is the deployment. One call waits up to
50 seconds for a handover. It then asks ECS to retry in 5 seconds, or in 15 if an alarm is what
delays it.
"""

from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Alarm, DeploymentStatus
from quorumshift.domain.deployment.rollback import WATCHDOG_GRACE_SECONDS, ReverseHandovers
from quorumshift.domain.handover.steps import HandoverInput, awaits_answer
from quorumshift.engines.ecs.handover_gate import HandoverGate
from quorumshift.engines.ecs.hook_call import HookCall, HookReply, HookStatus
from quorumshift.usecases.cluster.observer import Observer
from tests.usecases.service import DEPLOYMENT, MemoryService

CALL_AFTER_WATCH = HookCall(DEPLOYMENT, "POST_PRODUCTION_TRAFFIC_SHIFT", waited=300)
SUCCEEDED, FAILED = HookReply(HookStatus.SUCCEEDED), HookReply(HookStatus.FAILED)


@dataclass
class MemoryHandovers:
    """Records the goal of each handover in ``started``. ``ends`` is whether the handover to green
    succeeded, or ``None`` until it finishes."""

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
        """Record the reverse handover of a stopped deployment."""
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
    """The gate under test."""
    observer = Observer(service, service.raft, service.clock, Policy())
    # Five minutes of watching. With `bool`, the metric checks and the approval always pass.
    return HandoverGate(observer, service, handovers, service.clock, 5, bool, bool, MemoryAlarms())


def test_handover_does_not_start_during_the_watch_period(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    call, pauses = replace(CALL_AFTER_WATCH, waited=0), []
    while (reply := votes.answer(call)).waited != call.waited:
        pauses.append(reply.retry_seconds)
        call = replace(call, waited=reply.waited)
        assert bool(handovers.started) is (call.waited == 0)
        if call.waited == 300:
            break
    assert sum(pauses) == 300


def test_handover_starts_on_time_after_a_23_hour_watch_period(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    """ECS leaves the hook only one more hour, so the seconds that each call takes must not add
    up."""
    votes = replace(votes, watch_minutes=1380)
    call, began = replace(CALL_AFTER_WATCH, waited=0), service.clock.now()
    while not handovers.started:
        reply = votes.answer(call)
        call = replace(call, waited=reply.waited, since=reply.since)
        service.cluster.now += reply.retry_seconds + 4  # each call comes 4 seconds late
    assert 0 <= service.clock.now() - began - 1380 * 60 <= 120


def test_hook_status_follows_the_result_of_the_handover(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    reply = votes.answer(CALL_AFTER_WATCH)
    assert (reply.status, reply.waited) == (HookStatus.IN_PROGRESS, 300)
    handovers.ends = True
    assert votes.answer(CALL_AFTER_WATCH) == SUCCEEDED
    handovers.ends = False
    assert votes.answer(CALL_AFTER_WATCH) == FAILED
    assert {*handovers.started} == {"green"}


def call_hook_during_alarm(
    gate: HandoverGate, service: MemoryService, **overrides: Any
) -> HookReply:
    """Return the hook's reply while an alarm fires. ``overrides`` changes the deployment, and
    ``revision=None`` means that quorumshift didn't start it."""
    service.rollout = replace(service.rollout, **{"revision": 2} | overrides)
    return replace(gate, alarms=MemoryAlarms(firing=True)).answer(CALL_AFTER_WATCH)


@pytest.mark.parametrize("irreversible", [False, True])
def test_handover_does_not_start_while_an_alarm_fires(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, irreversible: bool
) -> None:
    reply = call_hook_during_alarm(votes, service, irreversible=irreversible)
    assert (reply.status, reply.waited, reply.retry_seconds) == (HookStatus.IN_PROGRESS, 300, 15)
    assert not handovers.started
    votes.answer(CALL_AFTER_WATCH)
    assert handovers.started


def test_hook_keeps_waiting_for_a_running_handover_while_an_alarm_fires(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.running, began = True, service.clock.now()
    assert call_hook_during_alarm(votes, service).retry_seconds == 5
    assert service.clock.now() > began, "it waited for the handover's end"


def test_hook_does_not_succeed_while_an_alarm_fires_after_the_handover(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.ends = True
    reply = call_hook_during_alarm(votes, service)
    assert (reply.status, reply.waited, reply.retry_seconds) == (HookStatus.IN_PROGRESS, 300, 15)
    assert votes.answer(CALL_AFTER_WATCH) == SUCCEEDED


def test_failed_handover_fails_the_hook_even_while_an_alarm_fires(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    handovers.ends = False
    assert call_hook_during_alarm(votes, service) == FAILED


@pytest.mark.parametrize(
    "how", [{"revision": None}, {"ignores_alarms": True}, {"irreversible": True}]
)
def test_alarm_does_not_delay_a_deployment_that_it_would_not_roll_back(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, how: dict[str, Any]
) -> None:
    handovers.ends = True
    assert call_hook_during_alarm(votes, service, **how) == SUCCEEDED


def test_hook_succeeds_without_a_handover_for_a_new_service(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    service.rollout = replace(service.rollout, creates_service=True)
    assert votes.answer(replace(CALL_AFTER_WATCH, waited=0)) == SUCCEEDED
    assert not handovers.started


def test_a_deployment_that_was_stopped_gets_no_handover(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers
) -> None:
    service.rollout = replace(service.rollout, progress=DeploymentStatus.STOPPED)
    assert votes.answer(CALL_AFTER_WATCH) == FAILED
    assert not handovers.started


def test_test_traffic_shift_hook_succeeds_immediately_outside_a_rollback(
    votes: HandoverGate,
) -> None:
    assert votes.answer(HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT")) == SUCCEEDED


@pytest.mark.parametrize("stage", ["TEST_TRAFFIC_SHIFT", "RECONCILE_SERVICE"])
def test_rollback_hook_waits_for_a_reverse_handover_while_green_is_a_member(
    votes: HandoverGate, service: MemoryService, handovers: MemoryHandovers, stage: str
) -> None:
    call = HookCall(DEPLOYMENT, stage, is_rollback=True)
    assert votes.answer(call) == SUCCEEDED
    service.raft.admit("g1", ["b1"])
    assert votes.answer(call).status is HookStatus.IN_PROGRESS
    assert {*handovers.started} == {"blue"}
    # RECONCILE_SERVICE belongs to a deployment that continues, not to a stopped one.
    assert bool(handovers.rolling_back) is (stage != "RECONCILE_SERVICE")


@pytest.mark.parametrize("progress", [DeploymentStatus.RUNNING, DeploymentStatus.STOPPED])
def test_deployment_status_identifies_a_rollback_if_the_hook_call_does_not(
    votes: HandoverGate, service: MemoryService, progress: DeploymentStatus
) -> None:
    service.raft.admit("g1", ["b1"])
    service.rollout = replace(service.rollout, progress=progress)
    reply = votes.answer(HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT", is_rollback=None))
    assert (reply == SUCCEEDED) is (progress is DeploymentStatus.RUNNING)


def test_rollback_hook_stays_in_progress_without_a_quorum(
    votes: HandoverGate, service: MemoryService
) -> None:
    for address in ("b1", "b2"):
        service.kill(address)
    call = HookCall(DEPLOYMENT, "TEST_TRAFFIC_SHIFT", is_rollback=True)
    assert votes.answer(call).status is HookStatus.IN_PROGRESS


def test_last_callback_delay_is_the_remainder_of_the_watch_period(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    reply = votes.answer(replace(CALL_AFTER_WATCH, waited=299))
    assert (reply.retry_seconds, reply.waited, handovers.started) == (1, 300, [])


@pytest.mark.parametrize(
    ("ago", "status", "took"),
    [(0, HookStatus.IN_PROGRESS, 50), (WATCHDOG_GRACE_SECONDS - 7, HookStatus.FAILED, 7)],
)
def test_hook_gives_the_watchdog_a_grace_period_to_resume_a_stopped_handover(
    votes: HandoverGate, handovers: MemoryHandovers, ago: float, status: HookStatus, took: float
) -> None:
    """The handover stopped ``ago`` seconds before the call, and the call lasts ``took`` seconds."""
    began = votes.clock.now()
    handovers.succeeded = lambda deployment, by: None if began - ago > by else False
    assert (votes.answer(CALL_AFTER_WATCH).status, votes.clock.now() - began) == (status, took)


def test_handover_does_not_start_until_the_metric_checks_pass(
    votes: HandoverGate, handovers: MemoryHandovers
) -> None:
    reply = replace(votes, votes_may_move=lambda _: False).answer(CALL_AFTER_WATCH)
    assert (reply.status, handovers.started) == (HookStatus.IN_PROGRESS, [])


@pytest.mark.parametrize(
    ("hook", "goal", "awaits"),
    [
        ("hook-1", "blue", True),  # a CodeDeploy hook
        ("returned", "green", True),
        ("returned", "blue", False),
        ("", "blue", False),  # no hook
    ],
)
def test_handover_input_determines_whether_a_hook_awaits_its_result(
    hook: str, goal: str, awaits: bool
) -> None:
    """The hook ID ``returned`` stands for an ECS hook. If its reverse handover fails, the hook just
    starts another."""
    asked = HandoverInput.read({"lifecycleEventHookExecutionId": hook, "goal": goal})
    assert awaits_answer(asked) is awaits
