"""Our side of ECS's own deployments against an ECS that makes them."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from awsstage.ecs.uncertain import Uncertain
from awsstage.testing.lifecycle_hooks import Hooks, hook
from awsstage.testing.service import until
from awsstage.testing.service_deployments import TrafficShiftingService, service
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.progress import DeploymentStatus, EndedBy, StageStatus, Traffic
from quorumshift.domain.errors import (
    DeploymentActive,
    DeploymentRefused,
    MissingResource,
    Transient,
)
from quorumshift.engines.ecs.deployments import ServiceAlarms, ServiceDeployments
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY, HookCall
from quorumshift.engines.ecs.listing import ListedDeployments, ServiceRevisions, get_deployment_id
from quorumshift.engines.ecs.starter import ServiceStarter
from quorumshift.engines.ecs.traffic import ServiceRules

pytestmark = pytest.mark.slow

__all__ = ["hook", "service"]
ALARM = "of-the-deployments"


class Ours:
    """The adapters of one service, and how they start a deployment."""

    def __init__(self, service: TrafficShiftingService) -> None:
        self.stage = service
        self.client = Client(lambda: service.ecs)
        self.which: Any = (self.client, service.stage.name, service.stage.name)
        self.told: dict[str, Any] = {}
        self.deployments = ServiceDeployments(*self.which, self.asked)
        self.tasks = EcsService(*self.which, "app", ServiceRevisions(*self.which))
        self.began = datetime.now(UTC).isoformat()

    def asked(self, deployment: str) -> dict[str, Any]:
        """What the first hook was told."""
        return dict(self.told.get(deployment, {}))

    def start(self, execution: str, config: str = "blue-green", ignore_alarms=False, **more) -> str:
        """Deploy another revision; the deployment's id."""
        starter = ServiceStarter(*self.which, self.asked, SystemClock())
        live = self.tasks.live()
        new = self.stage.stage.definition()
        mark = build_metadata(execution, new, live, **more)
        return starter.start(new, config, "why", mark, self.began, ignore_alarms=ignore_alarms).id

    def colours(self, deployment: str | None) -> list[Colour]:
        """Of all tasks that run."""
        return sorted(task.colour for task in self.tasks.roster(deployment).tasks)

    def end(self, deployment: str, progress: DeploymentStatus = DeploymentStatus.SUCCEEDED) -> None:
        """Wait for its end, and that of its rollback."""
        until(lambda: self.deployments.active() is None)
        assert self.deployments.describe(deployment).progress is progress


@pytest.fixture
def uncertain(service: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch) -> Uncertain:
    """Settings of the test's own."""
    deployments = service.stage.engine.deployments
    monkeypatch.setattr(deployments, "uncertain", Uncertain())
    return deployments.uncertain


@pytest.fixture
def guard(service: TrafficShiftingService, hook: Hooks) -> Iterator[Callable[..., Ours]]:
    """``guard(stage, *answers)``: the service has a hook at the first stage, and this one."""

    def make(stage: str = "POST_SCALE_UP", *answers: str) -> Ours:
        hooks = [hook("PRE_SCALE_UP", "SUCCEEDED"), hook(stage, *(answers or ("SUCCEEDED",)))]
        watched = {"alarmNames": [ALARM], "enable": True, "rollback": True}
        service.ecs.update_service(
            cluster=service.stage.name,
            service=service.stage.name,
            deploymentConfiguration={
                "strategy": "BLUE_GREEN",
                "bakeTimeInMinutes": 0,
                "alarms": watched,
                "lifecycleHooks": hooks,
            },
        )
        return Ours(service)

    yield make
    ours = Ours(service)
    if active := ours.deployments.active():
        ours.deployments.stop(active)
        until(lambda: ours.deployments.active() is None)


@pytest.mark.seam("ecs")
def test_a_deployment_from_start_to_end(guard: Callable[..., Ours]) -> None:
    ours, execution = guard("POST_PRODUCTION_TRAFFIC_SHIFT", "IN_PROGRESS"), uuid.uuid4().hex
    before = ours.tasks.live()
    assert ours.deployments.active() is None
    deployment = ours.start(execution, "canary:50%/0m")
    assert ours.deployments.active() == deployment
    assert ours.deployments.find_by_execution(execution, ours.began) == deployment
    assert ours.deployments.find_by_execution("another", ours.began) is None

    handing_over = "AfterAllowTraffic"
    until(lambda: ours.deployments.describe(deployment).stage(handing_over) is StageStatus.RUNNING)
    found = ours.deployments.describe(deployment)
    assert found.progress is DeploymentStatus.RUNNING
    assert found.traffic is not None
    assert (found.traffic.blue, found.traffic.green) == (0, 100)
    assert not any(
        (found.unstoppable, found.creates_service, found.irreversible, found.ignores_alarms)
    )
    assert ours.colours(deployment) == [Colour.BLUE, Colour.GREEN]
    assert ours.tasks.roster(deployment).steady
    assert [task.task_definition for task in ours.tasks.running(deployment)] != [before]

    ours.deployments.stop(deployment)
    assert ours.deployments.active() in (f"{deployment}-rollback", None)
    ours.end(deployment, DeploymentStatus.STOPPED)
    undone = ours.deployments.describe(deployment)
    assert (undone.undone_by, undone.ended_by) == (f"{deployment}-rollback", EndedBy.REQUEST)
    back = ours.deployments.describe(f"{deployment}-rollback")
    assert (back.progress, back.undoes) == (DeploymentStatus.SUCCEEDED, deployment)
    assert ours.tasks.live() == before
    until(lambda: ours.colours(deployment) == [Colour.BLUE])
    ours.deployments.stop(deployment)  # it has ended, which is no error


@pytest.mark.parametrize("resets", [True, False])
def test_after_a_rollback_blue_serves_whatever_the_weights_say(
    guard: Callable[..., Ours], uncertain: Uncertain, resets: bool
) -> None:
    uncertain.resets_weights = resets
    ours = guard("POST_PRODUCTION_TRAFFIC_SHIFT", "FAILED")
    before = ours.tasks.live()
    deployment = ours.start(uuid.uuid4().hex)
    ours.end(deployment, DeploymentStatus.FAILED)
    listed = ListedDeployments(*ours.which)
    (found,) = listed.describe_all([listed.build_arn(deployment)])
    assert found["targetServiceRevision"]["requestedProductionTrafficWeight"] == 100 * (not resets)
    assert ours.colours(None) == ours.colours(deployment) == [Colour.BLUE]
    assert ours.tasks.live() == before
    assert ours.deployments.describe(f"{deployment}-rollback").traffic == Traffic(100, 0)


def test_what_succeeded_is_remembered_with_what_it_replaced(guard: Callable[..., Ours]) -> None:
    ours, execution = guard(), uuid.uuid4().hex
    before = int(ours.tasks.live().rpartition(":")[2])
    deployment = ours.start(execution, irreversible=True)
    ours.end(deployment)
    last = next(iter(ours.deployments.list_successful()))
    assert (last.previous_revision, last.irreversible) == (before, True)
    assert ours.tasks.live().endswith(f":{last.revision}")
    newest = ours.deployments.newest_of_ours(ours.began)
    assert newest is not None
    assert newest.id == deployment
    assert ours.colours(None) == [Colour.BLUE]


def test_after_a_lost_reply_the_deployment_is_adopted(guard: Callable[..., Ours]) -> None:
    ours, execution = guard(), uuid.uuid4().hex

    class Lossy:
        """Does what it is told, and the reply to an update is lost."""

        def __getattr__(self, name: str) -> Any:
            operation = getattr(ours.client, name)

            def call(**arguments: Any) -> Any:
                answer = operation(**arguments)
                if name == "update_service":
                    raise Transient("no reply")
                return answer

            return call

    _, cluster, name = ours.which
    starter = ServiceStarter(Lossy(), cluster, name, ours.asked, SystemClock())
    new = ours.stage.stage.definition()
    with pytest.raises(Transient):
        starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began)
    again = starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began)
    assert again.adopted
    ours.end(again.id)
    found = ours.client.list_service_deployments(
        cluster=ours.which[1], service=ours.which[2], createdAt={"after": ours.began}
    )
    assert len(found["serviceDeployments"]) == 1


def test_a_deployment_that_ecs_does_not_list_yet_is_not_started_again(
    guard: Callable[..., Ours],
) -> None:
    """A second one would stop the first."""
    ours, execution, updates = guard(), uuid.uuid4().hex, list[str]()

    class Late:
        """Lists nothing until it is told to."""

        lists = False

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                if name == "list_service_deployments" and not self.lists:
                    return {"serviceDeployments": []}
                updates.extend([name] if name == "update_service" else [])
                return getattr(ours.client, name)(**arguments)

            return call

    late = Late()
    starter = ServiceStarter(late, *ours.which[1:], ours.asked, SystemClock())
    new = ours.stage.stage.definition()
    for _ in range(2):
        with pytest.raises(Transient, match="does not list it yet"):
            starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began)
    assert updates == ["update_service"]
    late.lists = True
    found = starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began)
    assert found.adopted
    ours.end(found.id)


@pytest.mark.parametrize("shown", [True, False])
def test_who_is_overtaken_at_the_start_never_follows_the_other_deployment(
    guard: Callable[..., Ours], uncertain: Uncertain, shown: bool
) -> None:
    """Both had looked for another deployment before either began."""
    uncertain.shows_hook_details = shown
    ours, execution, theirs = guard("POST_SCALE_UP", "IN_PROGRESS"), uuid.uuid4().hex, list[str]()

    class Overtaken:
        """Another update follows each of its own at once."""

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                answer = getattr(ours.client, name)(**arguments)
                if name == "update_service":
                    ours.client.update_service(**which, forceNewDeployment=True)
                    theirs.append(
                        get_deployment_id(ListedDeployments(*ours.which).list_summaries()[0])
                    )
                return answer

            return call

    which = {"cluster": ours.which[1], "service": ours.which[2]}
    starter = ServiceStarter(Overtaken(), *ours.which[1:], ours.asked, SystemClock())
    new = ours.stage.stage.definition()
    if shown:
        assert (
            starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began).id
            not in theirs
        )
    else:
        with pytest.raises(Transient, match="cannot identify its own yet"):
            starter.start(new, "blue-green", "", build_metadata(execution, new), ours.began)
    assert len(theirs) == 1


def test_a_second_deployment_is_refused_because_ecs_would_stop_the_first(
    guard: Callable[..., Ours],
) -> None:
    ours = guard("POST_SCALE_UP", "IN_PROGRESS")
    deployment = ours.start(uuid.uuid4().hex)
    with pytest.raises(DeploymentActive, match=rf"{deployment} .* is in progress \(.*why"):
        ours.start(uuid.uuid4().hex)
    assert ours.deployments.active() == deployment


def test_what_somebody_else_starts_later_is_not_ours(
    guard: Callable[..., Ours], hook: Hooks
) -> None:
    """The service keeps our mark in its hooks."""
    ours, execution = guard(), uuid.uuid4().hex
    mine = ours.start(execution)
    ours.end(mine)
    name = ours.stage.stage.name
    with hook.held():
        ours.client.update_service(cluster=name, service=name, forceNewDeployment=True)
        theirs = until(ours.deployments.active)
    ours.end(theirs)
    assert ours.deployments.find_by_execution(execution, ours.began) == mine
    newest = ours.deployments.newest_of_ours(ours.began)
    assert newest is not None
    assert newest.id == mine


def test_who_took_the_place_of_a_deployment_is_named(
    guard: Callable[..., Ours], hook: Hooks
) -> None:
    ours = guard()
    name = ours.stage.stage.name
    with hook.held():
        mine = ours.start(uuid.uuid4().hex)
        ours.client.update_service(cluster=name, service=name, forceNewDeployment=True)
    ours.end(mine, DeploymentStatus.STOPPED)
    theirs = ours.deployments.describe(mine).replaced_by
    assert theirs is not None
    ours.end(theirs)
    assert ours.deployments.describe(theirs).replaced_by is None


def test_what_ecs_does_not_show_its_first_hook_has_kept(
    guard: Callable[..., Ours], uncertain: Uncertain, hook: Hooks
) -> None:
    ours, execution = guard("PRE_SCALE_UP", "IN_PROGRESS"), uuid.uuid4().hex
    deployment = ours.start(execution)
    uncertain.shows_hook_details = False
    assert ours.deployments.find_by_execution(execution, ours.began) is None
    with pytest.raises(Transient, match="cannot tell who started it until the first hook"):
        ours.start(execution)
    (call,) = filter(
        None,
        map(
            HookCall.read,
            until(lambda: [e for e in hook.asked() if DESCRIPTION_KEY in e["hookDetails"]])[:1],
        ),
    )
    ours.told[deployment] = call.request_details
    assert ours.deployments.find_by_execution(execution, ours.began) == deployment
    assert ours.deployments.describe(deployment).revision is not None
    with pytest.raises(DeploymentActive, match="is in progress"):
        ours.start(uuid.uuid4().hex)


def test_a_service_without_hooks_is_not_deployed(service: TrafficShiftingService) -> None:
    ours = Ours(service)
    plain = {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0, "lifecycleHooks": []}
    name = service.stage.name
    service.ecs.update_service(cluster=name, service=name, deploymentConfiguration=plain)
    with pytest.raises(DeploymentRefused, match="no PRE_SCALE_UP lifecycle hook"):
        ours.start(uuid.uuid4().hex)
    assert ours.deployments.active() is None


def test_alarms_are_off_for_one_deployment_alone(guard: Callable[..., Ours]) -> None:
    ours = guard()
    cloudwatch = ours.stage.stage.world.client("cloudwatch")
    cloudwatch.put_metric_alarm(
        AlarmName=ALARM,
        Namespace="Test",
        MetricName="Test",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=1,
        ComparisonOperator="GreaterThanThreshold",
    )
    alarms = ServiceAlarms(ours.client, Client(lambda: cloudwatch), *ours.which[1:])
    for ignored in (True, False):
        deployment = ours.start(uuid.uuid4().hex, ignore_alarms=ignored)
        (alarm,) = alarms.describe()
        assert (alarm.name, alarm.off) == (ALARM, False)
        assert ours.deployments.describe(deployment).ignores_alarms is ignored
        ours.end(deployment)


@pytest.mark.parametrize(("irreversible", "minutes"), [(False, 1), (True, 0)])
def test_blue_stays_as_long_as_it_is_of_use(
    guard: Callable[..., Ours], irreversible: bool, minutes: int
) -> None:
    ours = guard()
    starter = ServiceStarter(*ours.which, ours.asked, SystemClock(), bake_minutes=1)
    new, execution = ours.stage.stage.definition(), uuid.uuid4().hex
    found = starter.start(
        new, "blue-green", "", build_metadata(execution, new, irreversible=irreversible), ours.began
    )
    described = ours.client.describe_services(cluster=ours.which[1], services=[ours.which[2]])
    (service,) = described["services"]
    assert service["deploymentConfiguration"]["bakeTimeInMinutes"] == minutes
    ours.end(found.id)


def test_while_blue_ends_ecs_refuses_to_stop(
    guard: Callable[..., Ours], uncertain: Uncertain
) -> None:
    ours = guard()
    (old,) = ours.stage.stage.tasks()
    protect = ours.client.update_task_protection
    which = {"cluster": ours.which[1], "tasks": [old["taskArn"]]}
    protect(**which, protectionEnabled=True, expiresInMinutes=2880)
    deployment = ours.start(uuid.uuid4().hex)
    until(lambda: ours.deployments.describe(deployment).unstoppable)
    ours.deployments.stop(deployment)
    assert ours.deployments.describe(deployment).progress is DeploymentStatus.RUNNING
    protect(**which, protectionEnabled=False)
    ours.end(deployment)


def test_while_old_tasks_run_no_deployment_founds_the_service(guard: Callable[..., Ours]) -> None:
    """The hooks of one that does say yes to everything, and then the old tasks end."""
    ours = guard("POST_SCALE_UP", "IN_PROGRESS")

    class Forgetful:
        """Names no revisions that a deployment replaces."""

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                answer = getattr(ours.client, name)(**arguments)
                if name != "describe_service_deployments":
                    return answer
                shown = [
                    {**one, "sourceServiceRevisions": []} for one in answer["serviceDeployments"]
                ]
                return {"serviceDeployments": shown}

            return call

    deployment = ours.start(uuid.uuid4().hex)
    seen = ServiceDeployments(Forgetful(), *ours.which[1:], ours.asked).describe(deployment)
    assert not seen.creates_service


def test_a_service_with_a_short_arn_finds_its_deployments(service: TrafficShiftingService) -> None:
    """The ARN of a service from before 2021 may not name its cluster."""
    ours, name = Ours(service), service.stage.name
    newest = ListedDeployments(*ours.which).list_summaries()[0]
    service.ecs.put_account_setting(name="serviceLongArnFormat", value="disabled")
    try:
        assert service.stage.described()["serviceArn"].endswith(f":service/{name}")
        assert ours.deployments.describe(get_deployment_id(newest)).id == get_deployment_id(newest)
    finally:
        service.ecs.delete_account_setting(name="serviceLongArnFormat")


def test_the_service_names_its_rules(service: TrafficShiftingService) -> None:
    rules = ServiceRules(*Ours(service).which)
    assert (rules.find_production_rule(), rules.find_test_rule()) == (
        service.production,
        service.test,
    )


def test_what_is_gone_is_named(service: TrafficShiftingService) -> None:
    with pytest.raises(MissingResource, match="service deployment nobody was not found"):
        Ours(service).deployments.describe("nobody")
