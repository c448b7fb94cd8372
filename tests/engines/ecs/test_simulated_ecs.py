"""Tests the ``ecs`` engine's adapters against blue/green deployments in the simulated ECS.

The service has one task. ``stage.definition()`` registers a new revision, ``tasks.live()`` is the
serving revision, and ``hook.held()`` blocks every hook invocation. Outside a deployment
(``colours(None)``), the serving tasks count as blue.
"""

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


class EngineAdapters:
    """The engine's adapters for one service. ``which`` is their common arguments: the client, the
    cluster name and the service name. ``told`` maps a deployment to the details that its first hook
    saved."""

    def __init__(self, service: TrafficShiftingService) -> None:
        self.stage = service
        self.client = Client(lambda: service.ecs)
        self.which: Any = (self.client, service.stage.name, service.stage.name)
        self.told: dict[str, Any] = {}
        self.deployments = ServiceDeployments(*self.which, self.asked)
        self.tasks = EcsService(*self.which, "app", ServiceRevisions(*self.which))
        self.began = datetime.now(UTC).isoformat()

    def asked(self, deployment: str) -> dict[str, Any]:
        """Return the request details that the deployment's first hook saved."""
        return dict(self.told.get(deployment, {}))

    def start(
        self, execution: str, config: str = "blue-green", ignore_alarms=False, **metadata_fields
    ) -> str:
        """Deploy a new revision, and return the deployment's ID."""
        starter = ServiceStarter(*self.which, self.asked, SystemClock())
        live = self.tasks.live()
        new = self.stage.stage.definition()
        metadata = build_metadata(execution, new, live, **metadata_fields)
        return starter.start(
            new, config, "why", metadata, self.began, ignore_alarms=ignore_alarms
        ).id

    def colours(self, deployment: str | None) -> list[Colour]:
        """Return the colour of each running task."""
        return sorted(task.colour for task in self.tasks.roster(deployment).tasks)

    def end(self, deployment: str, progress: DeploymentStatus = DeploymentStatus.SUCCEEDED) -> None:
        """Wait until the deployment and any rollback have finished, and check its status."""
        until(lambda: self.deployments.active() is None)
        assert self.deployments.describe(deployment).progress is progress


@pytest.fixture
def uncertain(service: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch) -> Uncertain:
    """The simulator's switches for undocumented ECS behaviour, for this test only."""
    deployments = service.stage.engine.deployments
    monkeypatch.setattr(deployments, "uncertain", Uncertain())
    return deployments.uncertain


@pytest.fixture
def guard(service: TrafficShiftingService, hook: Hooks) -> Iterator[Callable[..., EngineAdapters]]:
    """``guard(stage, *answers)`` configures the service and returns its adapters. It adds a passing
    PRE_SCALE_UP hook, and a hook at ``stage`` that returns ``answers``."""

    def make(stage: str = "POST_SCALE_UP", *answers: str) -> EngineAdapters:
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
        return EngineAdapters(service)

    yield make
    adapters = EngineAdapters(service)
    if active := adapters.deployments.active():
        adapters.deployments.stop(active)
        until(lambda: adapters.deployments.active() is None)


@pytest.mark.seam("ecs")
def test_deployment_is_reported_correctly_from_its_start_through_its_rollback(
    guard: Callable[..., EngineAdapters],
) -> None:
    adapters, execution = guard("POST_PRODUCTION_TRAFFIC_SHIFT", "IN_PROGRESS"), uuid.uuid4().hex
    before = adapters.tasks.live()
    assert adapters.deployments.active() is None
    deployment = adapters.start(execution, "canary:50%/0m")
    assert adapters.deployments.active() == deployment
    assert adapters.deployments.find_by_execution(execution, adapters.began) == deployment
    assert adapters.deployments.find_by_execution("another", adapters.began) is None

    handing_over = "AfterAllowTraffic"
    until(
        lambda: adapters.deployments.describe(deployment).stage(handing_over) is StageStatus.RUNNING
    )
    found = adapters.deployments.describe(deployment)
    assert found.progress is DeploymentStatus.RUNNING
    assert found.traffic is not None
    assert (found.traffic.blue, found.traffic.green) == (0, 100)
    assert not any(
        (found.unstoppable, found.creates_service, found.irreversible, found.ignores_alarms)
    )
    assert adapters.colours(deployment) == [Colour.BLUE, Colour.GREEN]
    assert adapters.tasks.roster(deployment).steady
    assert [task.task_definition for task in adapters.tasks.running(deployment)] != [before]

    adapters.deployments.stop(deployment)
    assert adapters.deployments.active() in (f"{deployment}-rollback", None)
    adapters.end(deployment, DeploymentStatus.STOPPED)
    undone = adapters.deployments.describe(deployment)
    assert (undone.undone_by, undone.ended_by) == (f"{deployment}-rollback", EndedBy.REQUEST)
    back = adapters.deployments.describe(f"{deployment}-rollback")
    assert (back.progress, back.undoes) == (DeploymentStatus.SUCCEEDED, deployment)
    assert adapters.tasks.live() == before
    until(lambda: adapters.colours(deployment) == [Colour.BLUE])
    adapters.deployments.stop(deployment)  # stopping a finished deployment isn't an error


@pytest.mark.parametrize("resets", [True, False])
def test_blue_is_reported_as_serving_after_a_rollback_even_with_stale_weights(
    guard: Callable[..., EngineAdapters], uncertain: Uncertain, resets: bool
) -> None:
    uncertain.resets_weights = resets  # whether ECS resets the weights after a rollback
    adapters = guard("POST_PRODUCTION_TRAFFIC_SHIFT", "FAILED")
    before = adapters.tasks.live()
    deployment = adapters.start(uuid.uuid4().hex)
    adapters.end(deployment, DeploymentStatus.FAILED)
    listed = ListedDeployments(*adapters.which)
    (found,) = listed.describe_all([listed.build_arn(deployment)])
    assert found["targetServiceRevision"]["requestedProductionTrafficWeight"] == 100 * (not resets)
    assert adapters.colours(None) == adapters.colours(deployment) == [Colour.BLUE]
    assert adapters.tasks.live() == before
    assert adapters.deployments.describe(f"{deployment}-rollback").traffic == Traffic(100, 0)


def test_successful_deployment_is_listed_with_its_previous_revision(
    guard: Callable[..., EngineAdapters],
) -> None:
    adapters, execution = guard(), uuid.uuid4().hex
    before = int(adapters.tasks.live().rpartition(":")[2])
    deployment = adapters.start(execution, irreversible=True)
    adapters.end(deployment)
    last = next(iter(adapters.deployments.list_successful()))
    assert (last.previous_revision, last.irreversible) == (before, True)
    assert adapters.tasks.live().endswith(f":{last.revision}")
    newest = adapters.deployments.newest_of_ours(adapters.began)
    assert newest is not None
    assert newest.id == deployment
    assert adapters.colours(None) == [Colour.BLUE]


def test_retry_after_a_lost_response_reuses_the_existing_deployment(
    guard: Callable[..., EngineAdapters],
) -> None:
    adapters, execution = guard(), uuid.uuid4().hex

    class Lossy:
        """Forwards every call, but loses the response to UpdateService."""

        def __getattr__(self, name: str) -> Any:
            operation = getattr(adapters.client, name)

            def call(**arguments: Any) -> Any:
                answer = operation(**arguments)
                if name == "update_service":
                    raise Transient("no reply")
                return answer

            return call

    _, cluster, name = adapters.which
    starter = ServiceStarter(Lossy(), cluster, name, adapters.asked, SystemClock())
    new = adapters.stage.stage.definition()
    with pytest.raises(Transient):
        starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began)
    again = starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began)
    assert again.adopted
    adapters.end(again.id)
    found = adapters.client.list_service_deployments(
        cluster=adapters.which[1], service=adapters.which[2], createdAt={"after": adapters.began}
    )
    assert len(found["serviceDeployments"]) == 1


def test_a_deployment_that_ecs_does_not_list_yet_is_not_started_again(
    guard: Callable[..., EngineAdapters],
) -> None:
    """A second deployment would stop the first."""
    adapters, execution, updates = guard(), uuid.uuid4().hex, list[str]()

    class Late:
        """Lists no deployments until ``lists`` is set."""

        lists = False

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                if name == "list_service_deployments" and not self.lists:
                    return {"serviceDeployments": []}
                updates.extend([name] if name == "update_service" else [])
                return getattr(adapters.client, name)(**arguments)

            return call

    late = Late()
    starter = ServiceStarter(late, *adapters.which[1:], adapters.asked, SystemClock())
    new = adapters.stage.stage.definition()
    for _ in range(2):
        with pytest.raises(Transient, match="does not list it yet"):
            starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began)
    assert updates == ["update_service"]
    late.lists = True
    found = starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began)
    assert found.adopted
    adapters.end(found.id)


@pytest.mark.parametrize("shown", [True, False])
def test_start_never_mistakes_a_concurrent_deployment_for_its_own(
    guard: Callable[..., EngineAdapters], uncertain: Uncertain, shown: bool
) -> None:
    """Both callers checked for an active deployment before either one started."""
    # Our metadata is in the hook details, so without them the two deployments look alike.
    uncertain.shows_hook_details = shown
    adapters, execution, theirs = (
        guard("POST_SCALE_UP", "IN_PROGRESS"),
        uuid.uuid4().hex,
        list[str](),
    )

    class Overtaken:
        """Starts a competing deployment right after each UpdateService."""

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                answer = getattr(adapters.client, name)(**arguments)
                if name == "update_service":
                    adapters.client.update_service(**which, forceNewDeployment=True)
                    theirs.append(
                        get_deployment_id(ListedDeployments(*adapters.which).list_summaries()[0])
                    )
                return answer

            return call

    which = {"cluster": adapters.which[1], "service": adapters.which[2]}
    starter = ServiceStarter(Overtaken(), *adapters.which[1:], adapters.asked, SystemClock())
    new = adapters.stage.stage.definition()
    if shown:
        assert (
            starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began).id
            not in theirs
        )
    else:
        with pytest.raises(Transient, match="cannot identify its own yet"):
            starter.start(new, "blue-green", "", build_metadata(execution, new), adapters.began)
    assert len(theirs) == 1


def test_a_second_deployment_is_refused_because_ecs_would_stop_the_first(
    guard: Callable[..., EngineAdapters],
) -> None:
    adapters = guard("POST_SCALE_UP", "IN_PROGRESS")
    deployment = adapters.start(uuid.uuid4().hex)
    with pytest.raises(DeploymentActive, match=rf"{deployment} .* is in progress \(.*why"):
        adapters.start(uuid.uuid4().hex)
    assert adapters.deployments.active() == deployment


def test_later_external_deployment_is_not_mistaken_for_ours(
    guard: Callable[..., EngineAdapters], hook: Hooks
) -> None:
    """The service's hooks still hold our metadata."""
    adapters, execution = guard(), uuid.uuid4().hex
    mine = adapters.start(execution)
    adapters.end(mine)
    name = adapters.stage.stage.name
    with hook.held():
        adapters.client.update_service(cluster=name, service=name, forceNewDeployment=True)
        theirs = until(adapters.deployments.active)
    adapters.end(theirs)
    assert adapters.deployments.find_by_execution(execution, adapters.began) == mine
    newest = adapters.deployments.newest_of_ours(adapters.began)
    assert newest is not None
    assert newest.id == mine


def test_superseded_deployment_reports_the_deployment_that_replaced_it(
    guard: Callable[..., EngineAdapters], hook: Hooks
) -> None:
    adapters = guard()
    name = adapters.stage.stage.name
    with hook.held():
        mine = adapters.start(uuid.uuid4().hex)
        adapters.client.update_service(cluster=name, service=name, forceNewDeployment=True)
    adapters.end(mine, DeploymentStatus.STOPPED)
    theirs = adapters.deployments.describe(mine).replaced_by
    assert theirs is not None
    adapters.end(theirs)
    assert adapters.deployments.describe(theirs).replaced_by is None


def test_details_saved_by_the_first_hook_identify_a_deployment_if_ecs_omits_them(
    guard: Callable[..., EngineAdapters], uncertain: Uncertain, hook: Hooks
) -> None:
    adapters, execution = guard("PRE_SCALE_UP", "IN_PROGRESS"), uuid.uuid4().hex
    deployment = adapters.start(execution)
    uncertain.shows_hook_details = False
    assert adapters.deployments.find_by_execution(execution, adapters.began) is None
    with pytest.raises(Transient, match="cannot tell who started it until the first hook"):
        adapters.start(execution)
    (call,) = filter(
        None,
        map(
            HookCall.read,
            until(lambda: [e for e in hook.asked() if DESCRIPTION_KEY in e["hookDetails"]])[:1],
        ),
    )
    adapters.told[deployment] = call.request_details
    assert adapters.deployments.find_by_execution(execution, adapters.began) == deployment
    assert adapters.deployments.describe(deployment).revision is not None
    with pytest.raises(DeploymentActive, match="is in progress"):
        adapters.start(uuid.uuid4().hex)


def test_a_service_without_hooks_is_not_deployed(service: TrafficShiftingService) -> None:
    adapters = EngineAdapters(service)
    plain = {"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0, "lifecycleHooks": []}
    name = service.stage.name
    service.ecs.update_service(cluster=name, service=name, deploymentConfiguration=plain)
    with pytest.raises(DeploymentRefused, match="no PRE_SCALE_UP lifecycle hook"):
        adapters.start(uuid.uuid4().hex)
    assert adapters.deployments.active() is None


def test_ignore_alarms_applies_to_only_one_deployment(guard: Callable[..., EngineAdapters]) -> None:
    adapters = guard()
    cloudwatch = adapters.stage.stage.world.client("cloudwatch")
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
    alarms = ServiceAlarms(adapters.client, Client(lambda: cloudwatch), *adapters.which[1:])
    for ignored in (True, False):
        deployment = adapters.start(uuid.uuid4().hex, ignore_alarms=ignored)
        (alarm,) = alarms.describe()
        assert (alarm.name, alarm.off) == (ALARM, False)
        assert adapters.deployments.describe(deployment).ignores_alarms is ignored
        adapters.end(deployment)


@pytest.mark.parametrize(("irreversible", "minutes"), [(False, 1), (True, 0)])
def test_ecs_bake_time_is_zero_only_for_an_irreversible_deployment(
    guard: Callable[..., EngineAdapters], irreversible: bool, minutes: int
) -> None:
    adapters = guard()
    starter = ServiceStarter(*adapters.which, adapters.asked, SystemClock(), bake_minutes=1)
    new, execution = adapters.stage.stage.definition(), uuid.uuid4().hex
    found = starter.start(
        new,
        "blue-green",
        "",
        build_metadata(execution, new, irreversible=irreversible),
        adapters.began,
    )
    described = adapters.client.describe_services(
        cluster=adapters.which[1], services=[adapters.which[2]]
    )
    (service,) = described["services"]
    assert service["deploymentConfiguration"]["bakeTimeInMinutes"] == minutes
    adapters.end(found.id)


def test_stop_has_no_effect_once_ecs_is_stopping_the_blue_tasks(
    guard: Callable[..., EngineAdapters], uncertain: Uncertain
) -> None:
    adapters = guard()
    (old,) = adapters.stage.stage.tasks()
    protect = adapters.client.update_task_protection
    which = {"cluster": adapters.which[1], "tasks": [old["taskArn"]]}
    # Protecting the blue task keeps ECS in the stage that stops it.
    protect(**which, protectionEnabled=True, expiresInMinutes=2880)
    deployment = adapters.start(uuid.uuid4().hex)
    until(lambda: adapters.deployments.describe(deployment).unstoppable)
    adapters.deployments.stop(deployment)
    assert adapters.deployments.describe(deployment).progress is DeploymentStatus.RUNNING
    protect(**which, protectionEnabled=False)
    adapters.end(deployment)


def test_deployment_is_not_treated_as_service_creation_while_old_tasks_run(
    guard: Callable[..., EngineAdapters],
) -> None:
    """Every hook passes during service creation, so ECS would stop the old tasks."""
    adapters = guard("POST_SCALE_UP", "IN_PROGRESS")

    class Forgetful:
        """Describes deployments without their source revisions."""

        def __getattr__(self, name: str) -> Any:
            def call(**arguments: Any) -> Any:
                answer = getattr(adapters.client, name)(**arguments)
                if name != "describe_service_deployments":
                    return answer
                shown = [
                    {**one, "sourceServiceRevisions": []} for one in answer["serviceDeployments"]
                ]
                return {"serviceDeployments": shown}

            return call

    deployment = adapters.start(uuid.uuid4().hex)
    seen = ServiceDeployments(Forgetful(), *adapters.which[1:], adapters.asked).describe(deployment)
    assert not seen.creates_service


def test_a_service_with_a_short_arn_finds_its_deployments(service: TrafficShiftingService) -> None:
    """The ARN of a service from before 2021 may not name its cluster."""
    adapters, name = EngineAdapters(service), service.stage.name
    newest = ListedDeployments(*adapters.which).list_summaries()[0]
    service.ecs.put_account_setting(name="serviceLongArnFormat", value="disabled")
    try:
        assert service.stage.described()["serviceArn"].endswith(f":service/{name}")
        assert adapters.deployments.describe(get_deployment_id(newest)).id == get_deployment_id(
            newest
        )
    finally:
        service.ecs.delete_account_setting(name="serviceLongArnFormat")


def test_listener_rules_are_read_from_the_service(service: TrafficShiftingService) -> None:
    rules = ServiceRules(*EngineAdapters(service).which)
    assert (rules.find_production_rule(), rules.find_test_rule()) == (
        service.production,
        service.test,
    )


def test_describing_an_unknown_deployment_raises_missing_resource(
    service: TrafficShiftingService,
) -> None:
    with pytest.raises(MissingResource, match="service deployment nobody was not found"):
        EngineAdapters(service).deployments.describe("nobody")
