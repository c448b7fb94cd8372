"""Tests simulated ECS rolling deployments with real task processes.

The tasks of ``deploy("exit")`` exit at startup, and those of ``deploy("unhealthy")`` respond with
status 500. ``service.events(text)`` returns the service events that contain the text.
"""

import http.client
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.ecr import images
from awsstage.ecs import task_sets
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.rolling import passes
from awsstage.ecs.uncertain import ProtectedTaskPolicy, RollingHooks, Uncertain
from awsstage.testing.service import (
    MODULE,
    PORT,
    SampleService,
    address,
    engine,
    prepare_sample_service,
    service,
    until,
)
from awsstage.testing.service_deployments import ENDED, prepare_shifting_service
from awsstage.testing.waiting import capture_events
from awsstage_tests.programs import launch

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]

BREAKER = {"enable": True, "thresholdConfiguration": {"type": "COUNT", "value": 2}}


class RollingService:
    """Creates an ECS service in the cluster of ``stage``, and waits for its first deployment.

    ``percents`` is ``minimumHealthyPercent/maximumPercent``. ``first`` is the service's description
    at creation, and ``old`` lists the ARNs of its first tasks. There's no load balancer by default.
    """

    def __init__(
        self,
        stage: SampleService,
        count: int = 1,
        percents: str = "100/200",
        name: str = "",
        **overrides: Any,
    ) -> None:
        self.stage, self.ecs, self.name = stage, stage.ecs, name or stage.name
        minimum, maximum = map(int, percents.split("/"))
        self.first = self.ecs.create_service(
            cluster=stage.name,
            serviceName=self.name,
            desiredCount=count,
            launchType="FARGATE",
            networkConfiguration=stage.network,
            deploymentConfiguration={"minimumHealthyPercent": minimum, "maximumPercent": maximum},
            **{"taskDefinition": stage.definition(), **overrides},
        )["service"]
        self.end(self.first["currentServiceDeployment"])
        self.old = self.arns()

    def update(self, **change: Any) -> str:
        response = self.ecs.update_service(cluster=self.stage.name, service=self.name, **change)
        return response["service"]["currentServiceDeployment"]

    def deploy(self, behaviour: str = "normal", **configuration: Any) -> str:
        definition = self.stage.definition(behaviour)
        return self.update(taskDefinition=definition, deploymentConfiguration=configuration)

    def described(self) -> dict[str, Any]:
        response = self.ecs.describe_services(cluster=self.stage.name, services=[self.name])
        return response["services"][0]

    def shown(self, *keys: str) -> list[tuple[Any, ...]]:
        """Return these fields of each deployment in DescribeServices."""
        return [
            tuple(deployment[key] for key in keys) for deployment in self.described()["deployments"]
        ]

    def look(self, arn: str) -> dict[str, Any]:
        """Return a service deployment's description."""
        response = self.ecs.describe_service_deployments(serviceDeploymentArns=[arn])
        return response["serviceDeployments"][0]

    def end(self, arn: str, status: str = "SUCCESSFUL") -> dict[str, Any]:
        """Wait for a deployment to end, assert that it has ``status``, and return its
        description."""
        until(lambda: self.look(arn)["status"] in ENDED)
        assert self.look(arn)["status"] == status, self.look(arn)
        return self.look(arn)

    def arns(self, **filters: str) -> list[str]:
        listed = self.ecs.list_tasks(cluster=self.stage.name, serviceName=self.name, **filters)
        return listed["taskArns"]

    def task(self, arn: str) -> dict[str, Any]:
        return self.ecs.describe_tasks(cluster=self.stage.name, tasks=[arn])["tasks"][0]

    def held(self) -> list[str]:
        """Wait until task protection blocks the deployment, and return the new tasks' ARNs."""
        until(lambda: self.stage.events("under protection"))
        return [arn for arn in self.arns() if arn not in self.old]


@pytest.fixture(autouse=True)
def uncertain(engine: EcsEngine, monkeypatch: pytest.MonkeyPatch) -> Iterator[Uncertain]:
    """This test's own settings for undocumented ECS behaviour, which ``Uncertain`` explains. Also
    fails the test if the simulator logs an error."""
    monkeypatch.setattr(engine.deployments, "uncertain", Uncertain())
    errors = engine.world.events.all("error")
    yield engine.uncertain
    assert engine.world.events.all("error") == errors


def test_stop_first_and_start_first_services_deploy_concurrently_and_become_stable(
    service: SampleService,
) -> None:
    stops_first, starts_first = (
        RollingService(service, 1, "0/100", "other"),
        RollingService(service),
    )
    began = datetime.now(UTC)
    arns = stops_first.deploy(), starts_first.update(forceNewDeployment=True)
    service.ecs.get_waiter("services_stable").wait(
        cluster=service.name,
        services=["other", service.name],
        WaiterConfig={"Delay": 0.1, "MaxAttempts": 600},
    )
    for one, arn in zip((stops_first, starts_first), arns, strict=True):
        old, (new,) = one.task(one.old[0]), map(one.task, one.arns())
        assert (old["lastStatus"], new["healthStatus"]) == ("STOPPED", "HEALTHY")
        assert (old["stoppedAt"] < new["createdAt"]) == (one is stops_first)
        assert (new["startedAt"] < old["stoppingAt"]) == (one is starts_first)
        assert new["group"] == f"service:{one.name}"
        # Terraform finds the service deployment by the number in the new PRIMARY's ID.
        ((primary, created),) = one.shown("id", "createdAt")
        assert (primary, created > began) == (new["startedBy"], True)
        (listed,) = service.ecs.list_service_deployments(
            cluster=service.name, service=one.name, createdAt={"after": began}
        )["serviceDeployments"]
        assert listed["targetServiceRevisionArn"].endswith(primary.removeprefix("ecs-svc"))
        assert one.end(listed["serviceDeploymentArn"])["serviceDeploymentArn"] == arn
        assert one.shown("rolloutState", "failedTasks") == [("COMPLETED", 0)]
    service.ecs.delete_service(cluster=service.name, service="other", force=True)


def test_a_deployment_stops_each_old_task_only_after_its_protection_is_removed(
    service: SampleService,
) -> None:
    balancer = {"targetGroupArn": service.blue, "containerName": "app", "containerPort": PORT}
    rolling = RollingService(service, 2, "100/150", loadBalancers=[balancer])
    service.protect(rolling.old)
    deployment = rolling.deploy()
    (new,) = rolling.held()
    assert rolling.shown("status", "rolloutState", "desiredCount", "runningCount") == [
        ("PRIMARY", "IN_PROGRESS", 2, 1),
        ("ACTIVE", "COMPLETED", 1, 2),
    ]
    (source,) = rolling.look(deployment)["sourceServiceRevisions"]
    found = service.ecs.describe_service_revisions(serviceRevisionArns=[source["arn"]])
    assert found["serviceRevisions"][0]["taskDefinition"] == rolling.first["taskDefinition"]
    # ECS protects at most desiredCount tasks.
    assert service.protect([new])["failures"][0]["reason"] == "DEPLOYMENT_BLOCKED"
    service.protect(rolling.old[1:], on=False)
    until(lambda: service.events("reason 1 tasks under protection"))
    assert [rolling.task(arn)["lastStatus"] for arn in rolling.old] == ["RUNNING", "STOPPED"]
    assert rolling.look(deployment)["status"] == "IN_PROGRESS"
    service.protect(rolling.old[:1], on=False)
    rolling.end(deployment)
    targets = service.elb.describe_target_health(TargetGroupArn=service.blue)
    assert {
        one["Target"]["Id"]
        for one in targets["TargetHealthDescriptions"]
        if one["TargetHealth"]["State"] == "healthy"
    } == set(map(address, service.tasks()))


@pytest.mark.parametrize(("behaviour", "keeps"), [("exit", True), ("unhealthy", False)])
def test_the_circuit_breaker_rolls_back(
    service: SampleService, world: World, uncertain: Uncertain, behaviour: str, keeps: bool
) -> None:
    # A rollback either restores the old deployment with its tasks, or starts a new deployment.
    uncertain.rollback_keeps_tasks = keeps
    pattern = {"detail-type": ["ECS Deployment State Change"], "resources": [service.arn]}
    events, rolling = capture_events(world, pattern), RollingService(service)
    deployment = rolling.deploy(behaviour, deploymentCircuitBreaker=BREAKER | {"rollback": True})
    (bad,), (first,) = rolling.shown("id")
    ended = rolling.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert ended["deploymentCircuitBreaker"]["status"] == "TRIGGERED"
    ((last, definition),) = rolling.shown("id", "taskDefinition")
    assert definition == rolling.described()["taskDefinition"] == rolling.first["taskDefinition"]
    assert (last == first) == (rolling.arns() == rolling.old) == keeps
    until(lambda: len(events()) == 6)
    # Skip the first deployment's two events, and each name's SERVICE_DEPLOYMENT_ prefix.
    details = [event["detail"] for event in events()[2:]]
    assert [(one["eventName"][19:], one["deploymentId"]) for one in details] == [
        ("IN_PROGRESS", bad),
        ("FAILED", bad),
        ("IN_PROGRESS", last),
        ("COMPLETED", last),
    ]
    assert details[2]["reason"].endswith(f"breaker: rolling back to deploymentId {first}.")


@pytest.mark.parametrize("consistency", ["enabled", "disabled"])
def test_version_consistency_pins_the_image_digest_until_the_next_deployment(
    service: SampleService, world: World, consistency: str
) -> None:
    def push(version: str) -> str:
        says = {"VERSION": version, "BEHAVIOUR": "normal"}
        return images.push(world, service.name, "stable", MODULE, says).partition("@")[2]

    def digest() -> str:
        (task,) = until(lambda: [t for t in service.tasks() if t["lastStatus"] == "RUNNING"])
        return task["containers"][0]["imageDigest"]

    first, image = push("1"), f"{images.registry()}/{service.name}:stable"
    definition = service.definition(image=image, versionConsistency=consistency)
    rolling, second = RollingService(service, taskDefinition=definition), push("2")
    service.engine.kill(rolling.old[0])
    until(lambda: set(rolling.arns()) - set(rolling.old))
    assert digest() == (first if consistency == "enabled" else second)
    rolling.end(rolling.update(forceNewDeployment=True))
    assert digest() == second


def test_without_rollback_a_failed_deployment_stays_until_the_next(service: SampleService) -> None:
    rolling = RollingService(service)
    failed = rolling.deploy("exit", deploymentCircuitBreaker=BREAKER | {"rollback": False})
    rolling.end(failed, "STOPPED")
    assert rolling.shown("rolloutState", "failedTasks") == [("FAILED", 2), ("COMPLETED", 0)]
    service.engine.kill(rolling.old[0])
    (successor,) = until(lambda: set(rolling.arns()) - set(rolling.old))
    assert rolling.task(successor)["taskDefinitionArn"] == rolling.first["taskDefinition"]
    rolling.end(rolling.deploy())
    assert rolling.shown("rolloutState") == [("COMPLETED",)]


@pytest.mark.parametrize(
    ("rollback", "status"), [(True, "ROLLBACK_SUCCESSFUL"), (False, "STOPPED")]
)
def test_an_alarm_fails_a_baking_deployment_after_the_last_old_task_has_stopped(
    service: SampleService, world: World, rollback: bool, status: str
) -> None:
    rolling, cloudwatch = RollingService(service), world.client("cloudwatch")
    cloudwatch.put_metric_alarm(
        AlarmName=service.name,
        Namespace="none",
        MetricName="none",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=1,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="ignore",
    )
    alarms = {"alarmNames": [service.name], "enable": True, "rollback": rollback}
    deployment = rolling.deploy(alarms=alarms, bakeTimeInMinutes=1440)
    until(lambda: rolling.shown("rolloutState") == [("IN_PROGRESS",)])
    cloudwatch.set_alarm_state(AlarmName=service.name, StateValue="ALARM", StateReason="test")
    assert rolling.end(deployment, status)["alarms"]["status"] == "TRIGGERED"
    (task,) = service.tasks()
    assert (task["taskDefinitionArn"] == rolling.first["taskDefinition"]) == rollback


def test_a_requested_rollback_waits_for_a_protected_new_task(service: SampleService) -> None:
    rolling = RollingService(service, 2, "100/150")
    service.protect(rolling.old)
    deployment = rolling.deploy()
    (new,) = rolling.held()
    service.protect(rolling.old[:1], on=False)
    until(lambda: not service.protect([new])["failures"])
    service.ecs.stop_service_deployment(serviceDeploymentArn=deployment, stopType="ROLLBACK")
    until(lambda: rolling.look(deployment)["status"] == "ROLLBACK_IN_PROGRESS")
    service.protect(rolling.old[1:], on=False)
    waiting = [("IN_PROGRESS", 2), ("FAILED", 1)]
    until(lambda: rolling.shown("rolloutState", "runningCount") == waiting)
    assert new in rolling.arns()
    service.protect([new], on=False)
    rolling.end(deployment, "ROLLBACK_SUCCESSFUL")


@pytest.mark.parametrize("superseded", ["leave", "wait", "end"])
def test_a_superseded_deployments_protected_task_is_left_awaited_or_stopped_as_set(
    service: SampleService, uncertain: Uncertain, superseded: ProtectedTaskPolicy
) -> None:
    uncertain.superseded = superseded  # "end" stops the protected task
    rolling = RollingService(service)
    first = rolling.deploy(bakeTimeInMinutes=1440)
    until(lambda: len(rolling.shown("id")) == 1)
    between = rolling.arns()
    service.protect(between)
    second = rolling.deploy(bakeTimeInMinutes=0)
    rolling.end(first, "STOPPED")
    if superseded == "wait":
        rolling.held()
        with pytest.raises(AssertionError, match="did not happen"):
            until(lambda: rolling.look(second)["status"] in ENDED, 1)
        service.protect(between, on=False)
    rolling.end(second)
    assert (between[0] in rolling.arns()) == (superseded == "leave")


def test_early_success_skips_a_protected_task_and_ecs_can_be_set_to_stop_it_late(
    service: SampleService, uncertain: Uncertain
) -> None:
    """With ``stops_released = "late"``, ECS stops a task five minutes after its protection ends."""
    uncertain.stops_released = "late"
    rolling = RollingService(service)
    service.protect(rolling.old)
    early = {"enable": True, "healthyPercent": 100, "sourceServiceRevisionCleanup": "DEFERRED"}
    rolling.end(rolling.deploy(earlySuccessCriteria=early))
    released = datetime.now(UTC)
    assert not service.protect(rolling.old, on=False)["failures"]
    stopping = until(lambda: rolling.task(rolling.old[0]).get("stoppingAt"))
    assert (stopping - released).total_seconds() >= service.world.real(passes.LATE_SECONDS)


def test_ecs_may_refuse_to_protect_a_task_that_a_deployment_replaces(
    service: SampleService, uncertain: Uncertain
) -> None:
    def refusals(*tasks: str) -> list[str]:
        return [one["reason"] for one in service.protect(list(tasks), minutes=2880)["failures"]]

    uncertain.protects_outdated = False
    rolling = RollingService(service, 2)
    old = rolling.old[0]
    assert refusals(old) == refusals(old) == []
    arn = rolling.deploy()
    new = until(lambda: [one for one in rolling.held() if service.protect([one])["protectedTasks"]])
    assert refusals(old, new[0]) == ["DEPLOYMENT_BLOCKED"]
    assert old in rolling.arns()  # its existing protection still applies
    uncertain.protects_outdated = True
    assert refusals(old) == []
    uncertain.protects_outdated = False
    assert not service.protect([old], on=False)["failures"]
    rolling.end(arn)


def test_a_stopping_task_counts_towards_the_protection_limit_by_default(
    service: SampleService, uncertain: Uncertain
) -> None:
    """ECS protects at most ``desiredCount`` tasks. The long deregistration delay keeps the old task
    from stopping completely."""
    slow = [{"Key": "deregistration_delay.timeout_seconds", "Value": "3000"}]
    service.elb.modify_target_group_attributes(TargetGroupArn=service.blue, Attributes=slow)
    balancer = {"targetGroupArn": service.blue, "containerName": "app", "containerPort": PORT}
    rolling = RollingService(service, loadBalancers=[balancer])
    service.protect(rolling.old)
    service.ecs.stop_task(cluster=service.name, task=rolling.old[0])
    successor = until(rolling.arns)
    assert service.protect(successor)["failures"][0]["reason"] == "DEPLOYMENT_BLOCKED"
    uncertain.counts_stopping = False
    assert not service.protect(successor)["failures"]


@pytest.mark.parametrize(
    ("hooks", "stages"),
    [("none", []), ("pre-scale-up", ["PRE_SCALE_UP"]), ("all", ["PRE_SCALE_UP", "POST_SCALE_UP"])],
)
def test_the_rolling_hooks_setting_selects_the_stages_that_run_hooks(
    service: SampleService, uncertain: Uncertain, hooks: RollingHooks, stages: list[str]
) -> None:
    uncertain.rolling_hooks = hooks
    rolling = RollingService(service)
    pause = {"targetType": "PAUSE", "lifecycleStages": ["PRE_SCALE_UP", "POST_SCALE_UP"]}
    arn = rolling.deploy(lifecycleHooks=[pause])
    for name in stages:
        until(lambda name=name: rolling.look(arn).get("lifecycleStage") == name)
        (hook,) = until(lambda: rolling.look(arn)["lifecycleHookDetails"])
        assert (rolling.arns() == rolling.old) == (name == "PRE_SCALE_UP")
        service.ecs.continue_service_deployment(serviceDeploymentArn=arn, hookId=hook["hookId"])
    rolling.end(arn)


def test_scaling_starts_no_deployment_and_a_low_maximum_percent_blocks_a_deployment(
    service: SampleService,
) -> None:
    """Invalid updates change nothing. With one task, 100/133 leaves no room to start or stop a
    task."""
    rolling = RollingService(service, 0, "100/133")
    unmapped = {"targetGroupArn": service.blue, "containerName": "app", "containerPort": 1}
    for change, message in [
        ({"deploymentConfiguration": {"maximumPercent": 99}}, "at least 100"),
        ({"loadBalancers": [unmapped], "desiredCount": 5}, "container port 1"),
    ]:
        with pytest.raises(ClientError, match=message):
            rolling.update(**change)
    assert (rolling.described()["desiredCount"], rolling.described()["loadBalancers"]) == (0, [])
    same = rolling.update(desiredCount=1, taskDefinition=rolling.first["taskDefinition"])
    assert same == rolling.first["currentServiceDeployment"]
    until(lambda: [task["healthStatus"] for task in service.tasks()] == ["HEALTHY"])
    deployment = rolling.deploy()
    until(lambda: service.events("unable to stop or start tasks"))
    assert rolling.update(deploymentConfiguration={"maximumPercent": 200}) == deployment
    rolling.end(deployment)


def test_a_deployment_registers_its_task_with_a_network_load_balancer_and_cloud_map(
    world: World, engine: EcsEngine
) -> None:
    made = prepare_sample_service(world, engine)
    elb, names, vpc = made.elb, world.client("servicediscovery"), made.subnets()[0]["VpcId"]
    subnets = made.network["awsvpcConfiguration"]["subnets"]
    (nlb,) = elb.create_load_balancer(Name=f"{made.name}-net", Subnets=subnets, Type="network")[
        "LoadBalancers"
    ]
    group = elb.create_target_group(
        Name=f"{made.name}-tcp", Protocol="TCP", Port=PORT, VpcId=vpc, TargetType="ip"
    )["TargetGroups"][0]["TargetGroupArn"]
    quick = [{"Key": "deregistration_delay.timeout_seconds", "Value": "5"}]
    elb.modify_target_group_attributes(TargetGroupArn=group, Attributes=quick)
    forward = [{"Type": "forward", "TargetGroupArn": group}]
    elb.create_listener(
        LoadBalancerArn=nlb["LoadBalancerArn"], Protocol="TCP", Port=17379, DefaultActions=forward
    )
    begun = names.create_private_dns_namespace(Name=f"{made.name}.local", Vpc=vpc)
    operation = names.get_operation(OperationId=begun["OperationId"])["Operation"]
    registry = names.create_service(
        Name="node",
        NamespaceId=operation["Targets"]["NAMESPACE"],
        DnsConfig={"DnsRecords": [{"Type": "A", "TTL": 1}]},
    )["Service"]["Arn"]
    rolling = RollingService(
        made,
        loadBalancers=[{"targetGroupArn": group, "containerName": "app", "containerPort": PORT}],
        serviceRegistries=[{"registryArn": registry}],
    )
    # The new task responds with 500, which a TCP health check doesn't notice.
    rolling.end(rolling.update(taskDefinition=made.definition("unhealthy", healthCheck=None)))
    assert engine.resolve(f"node.{made.name}.local") == list(map(address, made.tasks()))
    connection = http.client.HTTPConnection(nlb["DNSName"], 17379, timeout=10)
    connection.request("GET", "/")
    answer = connection.getresponse()
    # The task's own HTTP/1.0 response (version 10) arrives unchanged.
    assert (answer.status, answer.version, answer.read()) == (500, 10, b"OK")
    made.end()


def test_a_rolling_deployment_after_blue_green_uses_the_serving_target_group(
    world: World, engine: EcsEngine, role: str
) -> None:
    made = prepare_shifting_service(world, engine, role)
    made.end(made.create())
    assert made.weights(made.production) == (0, 100)
    made.end(made.deploy(strategy="ROLLING"))
    (task,) = made.stage.tasks()
    green = made.stage.elb.describe_target_health(TargetGroupArn=made.stage.green)
    assert address(task) in [one["Target"]["Id"] for one in green["TargetHealthDescriptions"]]
    made.stage.end()


def test_a_first_deployment_has_nothing_to_roll_back_to(service: SampleService) -> None:
    breaker = {"deploymentCircuitBreaker": BREAKER | {"rollback": True}}
    launch(service, service.definition("exit"), deploymentConfiguration=breaker)
    until(lambda: service.described()["deployments"][0]["rolloutState"] == "FAILED")
    listed = service.ecs.list_service_deployments(cluster=service.name, service=service.name)
    assert [one["status"] for one in listed["serviceDeployments"]] == ["ROLLBACK_FAILED"]


def test_without_health_checks_a_retired_task_stops_after_its_replacement_warms_up(
    service: SampleService, world: World
) -> None:
    rolling = RollingService(service, taskDefinition=service.definition(healthCheck=None))
    stopped = {"resources": rolling.old, "detail": {"lastStatus": ["STOPPED"]}}
    events = capture_events(world, stopped | {"detail-type": ["ECS Task State Change"]})
    service.protect(rolling.old)
    service.engine.retire(rolling.old[0], notice=0)
    assert until(events)[0]["detail"]["startedBy"] == rolling.first["deployments"][0]["id"]
    old, (new,) = rolling.task(rolling.old[0]), service.tasks()
    assert (
        old["stoppingAt"] - new["startedAt"]
    ).total_seconds() >= task_sets.MIN_WARM_UP_REAL_SECONDS


def test_the_circuit_breaker_counts_tasks_that_fail_only_the_load_balancers_check(
    service: SampleService, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(task_sets, "STARTUP_GRACE_SECONDS", 1.5)
    balancer = {"targetGroupArn": service.blue, "containerName": "app", "containerPort": PORT}
    rolling = RollingService(service, loadBalancers=[balancer])
    deployment = rolling.update(
        taskDefinition=service.definition("unhealthy", healthCheck=None),
        deploymentConfiguration={"deploymentCircuitBreaker": BREAKER | {"rollback": False}},
    )
    rolling.end(deployment, "STOPPED")
    assert rolling.old[0] in rolling.arns()
