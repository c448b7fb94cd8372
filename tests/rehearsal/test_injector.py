"""Deeds are done at their moment, once, and nothing that goes wrong with one is swallowed."""

from __future__ import annotations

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
from quorumshift_rehearsal.faults.injector import FaultInjector, NeverCame, changed
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.steps_done import StepsDone
from quorumshift_rehearsal.faults.table import parse_fault
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.samples import ETCD
from tests.infra.template import merged
from tests.synthesized import BY_ECS, synthesized

CONFIGURATION = load(ETCD.configuration)


@pytest.fixture
def injector(aws: EmbeddedAws, tmp_path: Path) -> FaultInjector:
    """In a world without the service: there is no deployment to interrupt."""
    observer = Observer(aws.world, tmp_path / "instances.json")
    return FaultInjector(aws.world, CONFIGURATION, EcsEngine(aws.world), observer, aws, Path)


def play(world: World, injector: FaultInjector, fault: str, *events: dict[str, Any]) -> None:
    """A deployment of which the story tells no more than this."""
    with injector.during(parse_fault(fault)):
        for event in events:
            world.events.say("traffic", "said", **event)


def test_a_moment_that_never_came_is_an_error_that_tells_what_did(
    world: World, injector: FaultInjector
) -> None:
    moved = [{"deployment": "d-1", "green": share, "blue": 100 - share} for share in (30, 40)]
    with pytest.raises(NeverCame, match=r"stop@35% fault was not injected.*reached: 30%, 40%\)"):
        play(world, injector, "stop@35%", *moved)
    assert not injector.failed


def test_a_moment_of_a_rollback_is_not_meant(world: World, injector: FaultInjector) -> None:
    done = {"event": "AllowTraffic", "status": "Succeeded"}
    with pytest.raises(NeverCame):
        play(world, injector, "stop@after", {"deployment": "d-1"}, {"deployment": "d-2", **done})


def test_a_deed_that_cannot_be_done_ends_the_rehearsal(
    world: World, injector: FaultInjector
) -> None:
    with pytest.raises(RuntimeError, match=r"stop@30%: .*ApplicationDoesNotExist"):
        play(world, injector, "stop@30%", {"deployment": "d-1", "green": 30, "blue": 70})
    assert injector.failed


def test_a_hook_that_cannot_be_killed_is_no_rehearsal(
    world: World, injector: FaultInjector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorumshift_rehearsal.faults.dead_hooks.BEGIN_SECONDS", 0.1)
    asked = {"deployment": "d-1", "event": "BeforeAllowTraffic", "status": "InProgress"}
    with pytest.raises(
        RuntimeError, match=r"hook-killed: .*sample-before-allow-traffic made no AWS API call"
    ):
        play(world, injector, "hook-killed", asked)


def test_the_aftermath_is_waited_for_though_the_deployment_ends_during_the_deed(
    injector: FaultInjector, aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, goes_on = threading.Event(), threading.Event()
    waited: list[str] = []

    def kills(self: Interruptions) -> None:
        begun.set()
        assert goes_on.wait(30)

    monkeypatch.setattr(Interruptions, "kill_deploy", kills)
    monkeypatch.setattr(Aftermath, "wait", lambda self: waited.append("until all is in order"))
    with injector.during(parse_fault("deploy-killed@admit-1")):
        step = (act(StepKind.ADMIT, "a"), lambda: DONE)
        threading.Thread(target=aws.lambdas._around["sample-act"], args=step).start()
        assert begun.wait(30)
        threading.Timer(0.2, goes_on.set).start()
    assert waited


def test_without_a_fault_nothing_is_waited_for(injector: FaultInjector) -> None:
    with injector.during(None), injector.during(parse_fault("slow-green")):
        pass
    assert not injector.failed


class OneFunction(LambdaEngine):
    """Remembers who stands around Act."""

    def __init__(self) -> None:
        self.act: Any = None

    def around(self, name: str, around: Any) -> None:
        assert name == "sample-act"
        self.act = around


def act(kind: StepKind, address: str, *tasks: str) -> dict[str, Any]:
    """What the function Act is given, as far as it is read."""
    step = Step(kind, address, "1", tasks[0] if tasks else None, "why", tasks)
    return {"deploymentId": "d-1", "goal": "green", "plan": {"plan": {"step": to_json(step)}}}


DONE = Outcome("{}", failed=False, log="")


def test_steps_are_counted_once_however_often_they_are_tried() -> None:
    struck: list[str] = []

    def strike(step: Step, proceed: Callable[[], Outcome]) -> Outcome:
        struck.append(step.address)
        return proceed()

    engine, steps = OneFunction(), StepsDone(Moment(Phase.STEP, 2, StepKind.PROMOTE), strike)
    steps.watch(engine, "sample-act")
    for event in (
        act(StepKind.LOCK, "a", "task-a"),
        act(StepKind.LOCK, "a", "task-a", "task-b"),
        act(StepKind.PROMOTE, "a"),
        act(StepKind.PROMOTE, "a"),
        {"plan": {"plan": {"step": None}}},
        act(StepKind.PROMOTE, "b"),
        act(StepKind.PROMOTE, "b"),
        act(StepKind.PROMOTE, "c"),
    ):
        assert engine.act(event, lambda: DONE) is DONE
    assert struck == ["b"]
    assert steps.labels == ["lock-1", "lock-2", "promote-1", "promote-2", "promote-3"]


@pytest.mark.parametrize("deployment", ["", "d-1"])
def test_steps_that_put_the_votes_in_order_beforehand_do_not_count(deployment: str) -> None:
    """An alarm at lock-1 rang before the deployment began, which then succeeded."""
    engine = OneFunction()
    steps = StepsDone(Moment(Phase.STEP, 1, StepKind.LOCK), lambda *_: pytest.fail("it struck"))
    steps.watch(engine, "sample-act")
    event = act(StepKind.LOCK, "a", "task-a") | {"deploymentId": deployment, "goal": "blue"}
    assert (engine.act(event, lambda: DONE), steps.labels) == (DONE, [])


def test_a_step_without_its_moment_is_told(injector: FaultInjector, aws: EmbeddedAws) -> None:
    def play_steps() -> None:
        with injector.during(parse_fault("lost-reply@promote-9")):
            aws.lambdas._around["sample-act"](act(StepKind.ADMIT, "a"), lambda: DONE)

    with pytest.raises(NeverCame, match="reached: admit-1"):
        play_steps()


def test_a_lost_reply_is_one_of_a_step_that_was_done(
    injector: FaultInjector, aws: EmbeddedAws
) -> None:
    done: list[str] = []

    def proceed() -> Outcome:
        done.append("x")
        return DONE

    with injector.during(parse_fault("lost-reply@admit-1")):
        around = aws.lambdas._around["sample-act"]
        first, second = (around(act(StepKind.ADMIT, "a"), proceed) for _ in range(2))
    assert done == ["x", "x"]
    assert (first.failed, second.failed) == (True, False)


@pytest.mark.extended
def test_a_changed_stack_changes_the_service_and_its_task_definition() -> None:
    """Either alone would begin no deployment."""
    template = merged(synthesized(ETCD.configuration, BY_ECS))
    before, after = template["Resources"], changed(template)["Resources"]
    kinds = [after[name]["Type"] for name in after if after[name] != before[name]]
    assert sorted(kinds) == ["AWS::ECS::Service", "AWS::ECS::TaskDefinition"]
