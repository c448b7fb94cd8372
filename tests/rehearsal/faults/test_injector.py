"""Tests that a rehearsal injects each fault once, at the right moment, and reports injection
errors.

``stop@30%`` stops the deployment when green has 30% of the traffic, and ``@admit-1`` means the
handover's first admit step (see ``parse_fault``). The ``sample-act`` Lambda function performs each
step, and the injector wraps its invocations.
"""

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome
from awsstage.server import EmbeddedAws
from quorumshift.config import load
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.serialization import to_json
from quorumshift_rehearsal.faults.aftermath import Aftermath
from quorumshift_rehearsal.faults.injector import FaultInjector, NeverCame, change_service_settings
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.step_interceptor import StepInterceptor
from quorumshift_rehearsal.faults.table import parse_fault
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.samples import ETCD
from tests.infra.template import merge_stacks
from tests.synthesized import BY_ECS, synthesized

CONFIGURATION = load(ETCD.configuration)


@pytest.fixture
def injector(aws: EmbeddedAws, tmp_path: Path) -> FaultInjector:
    """An injector in an account without the service, so there is no deployment to interrupt."""
    observer = Observer(aws.world, tmp_path / "instances.json")
    return FaultInjector(aws.world, CONFIGURATION, EcsEngine(aws.world), observer, aws, Path)


def emit_events_with_fault(
    world: World, injector: FaultInjector, fault: str, *events: dict[str, Any]
) -> None:
    """Arm the fault, and emit these deployment events."""
    with injector.during(parse_fault(fault)):
        for event in events:
            world.events.say("traffic", "said", **event)


def test_unreached_traffic_share_raises_an_error_listing_the_shares_reached(
    world: World, injector: FaultInjector
) -> None:
    moved = [{"deployment": "d-1", "green": share, "blue": 100 - share} for share in (30, 40)]
    with pytest.raises(NeverCame, match=r"stop@35% fault was not injected.*reached: 30%, 40%\)"):
        emit_events_with_fault(world, injector, "stop@35%", *moved)
    assert not injector.failed


def test_events_of_the_rollback_deployment_do_not_trigger_the_fault(
    world: World, injector: FaultInjector
) -> None:
    """``d-1`` is the deployment, and ``d-2`` is its rollback."""
    done = {"event": "AllowTraffic", "status": "Succeeded"}
    with pytest.raises(NeverCame):
        emit_events_with_fault(
            world, injector, "stop@after", {"deployment": "d-1"}, {"deployment": "d-2", **done}
        )


def test_error_while_injecting_a_fault_fails_the_rehearsal(
    world: World, injector: FaultInjector
) -> None:
    with pytest.raises(RuntimeError, match=r"stop@30%: .*ApplicationDoesNotExist"):
        emit_events_with_fault(
            world, injector, "stop@30%", {"deployment": "d-1", "green": 30, "blue": 70}
        )
    assert injector.failed


def test_hook_killed_fault_fails_if_the_hook_never_runs(
    world: World, injector: FaultInjector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorumshift_rehearsal.faults.dead_hooks.BEGIN_SECONDS", 0.1)
    asked = {"deployment": "d-1", "event": "BeforeAllowTraffic", "status": "InProgress"}
    with pytest.raises(
        RuntimeError, match=r"hook-killed: .*sample-before-allow-traffic made no AWS API call"
    ):
        emit_events_with_fault(world, injector, "hook-killed", asked)


def test_injector_waits_for_recovery_even_if_the_deployment_ends_mid_injection(
    injector: FaultInjector, aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, may_continue = threading.Event(), threading.Event()
    waited: list[str] = []

    def kills(self: Interruptions) -> None:
        begun.set()
        assert may_continue.wait(30)

    monkeypatch.setattr(Interruptions, "kill_deploy", kills)
    monkeypatch.setattr(Aftermath, "wait", lambda self: waited.append("until all is in order"))
    # This fault aborts the deploy execution. Aftermath.wait is the wait for recovery.
    with injector.during(parse_fault("deploy-killed@admit-1")):
        step = (make_act_event(StepKind.ADMIT, "a"), lambda: DONE)
        threading.Thread(target=aws.lambdas._around["sample-act"], args=step).start()
        assert begun.wait(30)
        threading.Timer(0.2, may_continue.set).start()
    assert waited


def test_injector_exits_cleanly_without_a_timed_fault(injector: FaultInjector) -> None:
    """``slow-green`` is a property of the new image, so it has no moment to wait for."""
    with injector.during(None), injector.during(parse_fault("slow-green")):
        pass
    assert not injector.failed


class FakeLambdaEngine(LambdaEngine):
    """Stores in ``act`` the wrapper that is installed around the Act function."""

    def __init__(self) -> None:
        self.act: Any = None

    def around(self, name: str, around: Any) -> None:
        assert name == "sample-act"
        self.act = around


def make_act_event(kind: StepKind, address: str, *tasks: str) -> dict[str, Any]:
    """Return the parts of the Act function's input that the injector reads."""
    step = Step(kind, address, "1", tasks[0] if tasks else None, "why", tasks)
    return {"deploymentId": "d-1", "goal": "green", "plan": {"plan": {"step": to_json(step)}}}


DONE = Outcome("{}", failed=False, log="")


def test_steps_are_counted_once_however_often_they_are_tried() -> None:
    struck: list[str] = []

    def strike(step: Step, proceed: Callable[[], Outcome]) -> Outcome:
        struck.append(step.address)
        return proceed()

    engine, steps = (
        FakeLambdaEngine(),
        StepInterceptor(Moment(Phase.STEP, 2, StepKind.PROMOTE), strike),
    )
    steps.watch(engine, "sample-act")
    for event in (
        make_act_event(StepKind.LOCK, "a", "task-a"),
        make_act_event(StepKind.LOCK, "a", "task-a", "task-b"),
        make_act_event(StepKind.PROMOTE, "a"),
        make_act_event(StepKind.PROMOTE, "a"),
        {"plan": {"plan": {"step": None}}},
        make_act_event(StepKind.PROMOTE, "b"),
        make_act_event(StepKind.PROMOTE, "b"),
        make_act_event(StepKind.PROMOTE, "c"),
    ):
        assert engine.act(event, lambda: DONE) is DONE
    assert struck == ["b"]  # the second node to be promoted
    assert steps.labels == ["lock-1", "lock-2", "promote-1", "promote-2", "promote-3"]


@pytest.mark.parametrize("deployment", ["", "d-1"])
def test_handover_steps_toward_blue_do_not_trigger_the_fault(deployment: str) -> None:
    """Such steps repair the membership beforehand. If they counted, ``alarm@lock-1`` would fire
    before the deployment began."""
    engine = FakeLambdaEngine()
    steps = StepInterceptor(
        Moment(Phase.STEP, 1, StepKind.LOCK), lambda *_: pytest.fail("it struck")
    )
    steps.watch(engine, "sample-act")
    event = make_act_event(StepKind.LOCK, "a", "task-a") | {
        "deploymentId": deployment,
        "goal": "blue",
    }
    assert (engine.act(event, lambda: DONE), steps.labels) == (DONE, [])


def test_unreached_handover_step_raises_an_error_listing_the_steps_reached(
    injector: FaultInjector, aws: EmbeddedAws
) -> None:
    def play_steps() -> None:
        with injector.during(parse_fault("lost-reply@promote-9")):
            aws.lambdas._around["sample-act"](make_act_event(StepKind.ADMIT, "a"), lambda: DONE)

    with pytest.raises(NeverCame, match="reached: admit-1"):
        play_steps()


def test_lost_reply_fault_runs_the_step_but_fails_its_first_invocation(
    injector: FaultInjector, aws: EmbeddedAws
) -> None:
    done: list[str] = []

    def proceed() -> Outcome:
        done.append("x")
        return DONE

    with injector.during(parse_fault("lost-reply@admit-1")):
        around = aws.lambdas._around["sample-act"]
        first, second = (around(make_act_event(StepKind.ADMIT, "a"), proceed) for _ in range(2))
    assert done == ["x", "x"]
    assert (first.failed, second.failed) == (True, False)


@pytest.mark.extended
def test_injected_stack_update_changes_the_service_and_its_task_definition() -> None:
    """Either alone would begin no deployment."""
    template = merge_stacks(synthesized(ETCD.configuration, BY_ECS))
    before, after = template["Resources"], change_service_settings(template)["Resources"]
    kinds = [after[name]["Type"] for name in after if after[name] != before[name]]
    assert sorted(kinds) == ["AWS::ECS::Service", "AWS::ECS::TaskDefinition"]
