"""Tests how the ``ecs`` engine takes over an existing service, on the simulated ECS.

The first deployment adds quorumshift's hooks. It also migrates a CodeDeploy service to the ECS
deployment controller.

The service has one task. ``stage.definition()`` registers a new revision, and ``tasks.live()`` is
the serving one. ``stage.blue`` and ``stage.green`` are target groups, and ``stage.production`` and
``stage.test`` are listeners.
"""

import io
import uuid
import zipfile
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from awsstage.core.world import World
from awsstage.ecs.uncertain import Uncertain
from awsstage.testing.lifecycle_hooks import Hooks, hook
from awsstage.testing.service import until
from awsstage.testing.service_deployments import (
    TrafficShiftingService,
    prepare_shifting_service,
    service,
)
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.adapters.clock import SystemClock
from quorumshift.adopt.reading import read_running_service
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.progress import DeploymentStatus, Traffic
from quorumshift.domain.deployment.strategy import list_hook_stages
from quorumshift.domain.errors import DeploymentRefused, MissingResource
from quorumshift.engines.ecs.deployments import ServiceDeployments
from quorumshift.engines.ecs.listing import ServiceRevisions
from quorumshift.engines.ecs.starter import ServiceStarter, ServiceTakeover
from quorumshift.engines.ecs.traffic import ServiceRules
from quorumshift.names import HOOKS, to_kebab_case

pytestmark = pytest.mark.slow

__all__ = ["hook", "service"]
NO_TRAFFIC = Traffic(0, 0)
HOOK_SOURCE = """
import os

def answer(event, context):
    says = "SUCCEEDED" if event["lifecycleStage"] == "TEST_TRAFFIC_SHIFT" else os.environ["SAYS"]
    return {"hookStatus": says, "callBackDelay": 60}
"""


class Takeover:
    """An existing service, with stub hook functions and the adapters that take it over. ``moves``
    is whether migration from CodeDeploy is enabled. ``which`` holds the client, the cluster name
    and the service name."""

    def __init__(self, shifting_service: TrafficShiftingService, *, moves: bool = True) -> None:
        self.stage, stage = shifting_service, shifting_service.stage
        self.prefix = f"hook-{uuid.uuid4().hex[:8]}-"
        self._lambda = stage.world.client("lambda")
        package = io.BytesIO()
        with zipfile.ZipFile(package, "w") as archive:
            archive.writestr("hooks.py", HOOK_SOURCE)
        for name in HOOKS:
            self._lambda.create_function(
                FunctionName=self.prefix + to_kebab_case(name),
                Role=shifting_service.role,
                Runtime="python3.14",
                Handler="hooks.answer",
                Code={"ZipFile": package.getvalue()},
                Environment={"Variables": {"SAYS": "SUCCEEDED"}},
            )
        moved = ExistingService(
            traffic_role=shifting_service.role,
            hook_role=shifting_service.role,
            groups=(stage.green, stage.blue),
            production=stage.production,
            test=stage.test,
            alarms=(),
        )
        self.which: Any = (Client(lambda: stage.ecs), stage.name, stage.name)
        self.deployments = ServiceDeployments(*self.which, lambda _: {}, moved=moves)
        self.tasks = EcsService(*self.which, "app", ServiceRevisions(*self.which))
        self._move = ServiceTakeover(stage.elb, moved, self.prefix, moves=moves)

    def say(self, hook: str, status: str) -> None:
        """Make the hook return ``status`` from now on."""
        self._lambda.update_function_configuration(
            FunctionName=self.prefix + to_kebab_case(hook),
            Environment={"Variables": {"SAYS": status}},
        )

    def start(self, revision: str) -> str:
        """Deploy the revision, and return the deployment's ID."""
        starter = ServiceStarter(*self.which, lambda _: {}, SystemClock(), takeover=self._move)
        since, execution = datetime.now(UTC).isoformat(), uuid.uuid4().hex
        return starter.start(
            revision, "blue-green", "why", build_metadata(execution, revision), since
        ).id

    def end(self, deployment: str) -> None:
        """Wait for the deployment, and check that it succeeded."""
        until(lambda: self.deployments.active() is None)
        assert self.deployments.describe(deployment).progress is DeploymentStatus.SUCCEEDED


@pytest.fixture(params=[True, False], ids=["a revision", "a task set"])
def moving(
    request: pytest.FixtureRequest,
    world: World,
    role: str,
    service: TrafficShiftingService,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[Takeover]:
    """A CodeDeploy service whose listeners forward through their default actions. ECS describes its
    old tasks either as a service revision or as a task set."""
    engine = service.stage.engine
    uncertain = Uncertain(revises_task_sets=request.param)
    monkeypatch.setattr(engine.deployments, "uncertain", uncertain)
    shifting_service = prepare_shifting_service(world, engine, role)
    stage = shifting_service.stage
    groups = [
        {"TargetGroupArn": stage.blue, "Weight": 100},
        {"TargetGroupArn": stage.green, "Weight": 0},
    ]
    for rule, listener in (
        (shifting_service.production, stage.production),
        (shifting_service.test, stage.test),
    ):
        stage.elb.delete_rule(RuleArn=rule)
        action = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        stage.elb.modify_listener(ListenerArn=listener, DefaultActions=[action])
    stage.create()
    stage.steady()
    yield Takeover(shifting_service)
    stage.end()


def test_first_deployment_migrates_the_hooks_listener_rules_and_controller(
    moving: Takeover,
) -> None:
    stage, rules = moving.stage.stage, ServiceRules(*moving.which, lambda: "the production one")
    assert moving.deployments.active() is None
    assert rules.find_production_rule() == "the production one"
    with pytest.raises(MissingResource, match="`quorumshift deploy` to migrate it"):
        rules.find_test_rule()
    assert [task.colour for task in moving.tasks.roster(None).tasks] == [Colour.BLUE]
    live = moving.tasks.live()
    moving.say("AfterAllowTraffic", "IN_PROGRESS")
    deployment = moving.start(live)

    until(lambda: (moving.deployments.describe(deployment).traffic or NO_TRAFFIC).green == 100)
    found = moving.deployments.describe(deployment)
    assert not found.creates_service, "its hooks would say yes, and the voters would end"
    seen = moving.tasks.roster(deployment).tasks
    assert sorted(task.colour for task in seen) == [Colour.BLUE, Colour.GREEN]
    described = stage.described()
    assert described["deploymentController"] == {"type": "ECS"}
    hooks = described["deploymentConfiguration"]["lifecycleHooks"]
    asked = {stage for hook in hooks for stage in hook["lifecycleStages"]}
    assert asked == {stage for each in list_hook_stages() for stage in each.stages}
    moving.say("AfterAllowTraffic", "SUCCEEDED")
    moving.end(deployment)
    assert [task.colour for task in moving.tasks.roster(None).tasks] == [Colour.BLUE]
    assert moving.tasks.live() == live
    assert rules.find_production_rule().startswith(
        stage.production.replace(":listener/", ":listener-rule/")
    )

    before = stage.described()["loadBalancers"]
    moving.end(moving.start(stage.definition()))
    assert stage.described()["loadBalancers"] == before
    assert moving.tasks.live() != live


def test_migration_is_refused_with_a_new_revision_or_without_opting_in(moving: Takeover) -> None:
    with pytest.raises(DeploymentRefused, match="cannot change the version"):
        moving.start(moving.stage.stage.definition())
    with pytest.raises(DeploymentRefused, match="migrating it to the ecs engine is permanent"):
        Takeover(moving.stage, moves=False).start(moving.tasks.live())
    assert moving.stage.stage.described()["deploymentController"] == {"type": "CODE_DEPLOY"}


def test_migration_requires_both_target_groups_on_the_listeners(moving: Takeover) -> None:
    """Otherwise, ECS would take the service over permanently, and then refuse to deploy it."""
    stage = moving.stage.stage
    only_blue = [{"Type": "forward", "TargetGroupArn": stage.blue}]
    for listener in (stage.production, stage.test):
        stage.elb.modify_listener(ListenerArn=listener, DefaultActions=only_blue)
    with pytest.raises(DeploymentRefused, match=f"{stage.green}.* weight 0"):
        moving.start(moving.tasks.live())
    assert stage.described()["deploymentController"] == {"type": "CODE_DEPLOY"}

    only_green = [{"Type": "forward", "TargetGroupArn": stage.green}]
    stage.elb.modify_listener(ListenerArn=stage.test, DefaultActions=only_green)
    moving.end(moving.start(moving.tasks.live()))


def test_migration_is_refused_while_codedeploy_has_two_task_sets(moving: Takeover) -> None:
    live = moving.tasks.live()
    moving.stage.stage.add_task_set()
    with pytest.raises(DeploymentRefused, match="has 2 CodeDeploy task sets"):
        moving.start(live)


def test_ecs_service_on_shared_listeners_keeps_its_own_hook_and_gains_ours(
    world: World, role: str, service: TrafficShiftingService, hook: Hooks
) -> None:
    shifting_service = prepare_shifting_service(world, service.stage.engine, role)
    stage, balancer = shifting_service.stage, shifting_service.balancer()
    elsewhere = {"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "404"}}
    for listener in (stage.production, stage.test):
        stage.elb.modify_listener(ListenerArn=listener, DefaultActions=[elsewhere])
    del balancer["advancedConfiguration"]["testListenerRule"]
    its_own = hook("PRE_SCALE_UP", "SUCCEEDED")
    has = {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0, "lifecycleHooks": [its_own]}
    try:
        shifting_service.end(
            shifting_service.create(loadBalancers=[balancer], deploymentConfiguration=has)
        )
        seen = read_running_service(world.client, stage.name, [stage.name])
        assert seen.production is not None
        assert (seen.production.arn, seen.test) == (stage.production, None)
        assert seen.groups == (stage.blue, stage.green)
        assert [arn for _, arn in seen.safeguards.hook_roles] == [its_own["roleArn"]]

        ours = Takeover(shifting_service, moves=False)
        live, new = ours.tasks.live(), stage.definition()
        ours.say("AfterAllowTraffic", "FAILED")
        first = ours.start(new)
        until(lambda: ours.deployments.active() is None)
        found = ours.deployments.describe(first)
        assert (found.progress, found.creates_service, ours.tasks.live()) == (
            DeploymentStatus.FAILED,
            False,
            live,
        )

        ours.say("AfterAllowTraffic", "SUCCEEDED")
        second = ours.start(new)
        ours.end(second)
        assert ours.tasks.live() == new
        described = stage.described()
        assert described["loadBalancers"] == [shifting_service.balancer()]
        assert described["deploymentConfiguration"]["lifecycleHooks"][len(HOOKS) :] == [its_own]
        assert hook.asked()[-1]["resourceArn"].endswith(second)
    finally:
        stage.end()
