"""Tests simulated Application Auto Scaling: target tracking, capacity limits and deployments."""

import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
from botocore.exceptions import ClientError
from moto.cloudwatch.models import cloudwatch_backends

from awsstage.autoscaling.engine import trigger_policy
from awsstage.autoscaling.tracking import (
    Capacity,
    compute_required_tasks,
    plan_scale_in,
    plan_scale_out,
)
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.testing.service import SampleService, engine, service, until
from awsstage.testing.waiting import capture_events

__all__ = ["engine", "service"]


class ScalableService:
    """An ECS service as a scalable target, whose load the test publishes to CloudWatch. ``which``
    holds the API parameters that identify the target."""

    def __init__(self, service: SampleService) -> None:
        self.service = service
        self.api = service.world.client("application-autoscaling")
        self.which = {
            "ServiceNamespace": "ecs",
            "ResourceId": f"service/{service.name}/{service.name}",
            "ScalableDimension": "ecs:service:DesiredCount",
        }

    def register(self, **options: Any) -> None:
        self.api.register_scalable_target(**self.which, **options)

    def track(self, target: float, name: str = "load", **options: Any) -> None:
        """Add a target tracking policy on a custom metric, both called ``name``."""
        metric = {"Namespace": self.service.name, "MetricName": name, "Statistic": "Average"}
        self.policy(name, CustomizedMetricSpecification=metric, TargetValue=target, **options)

    def policy(self, name: str, **configuration: Any) -> None:
        self.api.put_scaling_policy(
            PolicyName=name,
            PolicyType="TargetTrackingScaling",
            TargetTrackingScalingPolicyConfiguration=configuration,
            **self.which,
        )

    def measure(self, value: float, minutes: int = 1, name: str = "load") -> None:
        """Publish ``value`` for each of the last ``minutes`` simulated minutes."""
        length = self.service.world.real(60)
        now = time.time()
        data = [
            {
                "MetricName": name,
                "Value": value,
                "Timestamp": datetime.fromtimestamp(now - age * length, UTC),
            }
            for age in range(minutes)
        ]
        cloudwatch = self.service.world.client("cloudwatch")
        cloudwatch.put_metric_data(Namespace=self.service.name, MetricData=data)

    def alarm(self, policy: str, which: str) -> dict[str, Any]:
        """Return a policy's ``High`` or ``Low`` alarm."""
        policies = self.api.describe_scaling_policies(**self.which)["ScalingPolicies"]
        names = [a["AlarmName"] for p in policies if p["PolicyName"] == policy for a in p["Alarms"]]
        alarms = self.service.world.client("cloudwatch").describe_alarms(AlarmNames=names)
        return next(a for a in alarms["MetricAlarms"] if f"-Alarm{which}-" in a["AlarmName"])

    def ring(self, which: str, measured: float) -> None:
        """Trigger the ``load`` policy, as CloudWatch does every minute while its alarm is in
        ALARM."""
        alarm = self.alarm("load", which)
        cloudwatch = self.service.world.client("cloudwatch")
        cloudwatch.set_alarm_state(
            AlarmName=alarm["AlarmName"], StateValue="ALARM", StateReason="test"
        )
        (record,) = (
            candidate
            for candidate in cloudwatch_backends[ACCOUNT][REGION].alarms.values()
            if candidate.name == alarm["AlarmName"]
        )
        trigger_policy(alarm["AlarmActions"][0], record, measured)

    def desired(self) -> int:
        return int(self.service.described()["desiredCount"])

    def activities(self) -> list[dict[str, Any]]:
        activities = self.api.describe_scaling_activities(ServiceNamespace="ecs")[
            "ScalingActivities"
        ]
        return [
            activity
            for activity in activities
            if activity["ResourceId"] == self.which["ResourceId"]
        ]


@pytest.fixture
def scaled(service: SampleService, monkeypatch: pytest.MonkeyPatch) -> Iterator[ScalableService]:
    """A scalable service at the alarm engine's speed of one simulated minute per second."""
    monkeypatch.setattr(service.world, "speed", 60)
    target = ScalableService(service)
    yield target
    target.api.deregister_scalable_target(**target.which)


@pytest.mark.slow
def test_a_service_scales_out_with_its_load_up_to_its_maximum(
    scaled: ScalableService, world: World
) -> None:
    scaled.service.create(desired=1)
    scaled.service.steady()
    scaled.register(MinCapacity=1, MaxCapacity=3)
    scaled.track(50)
    events = capture_events(world, {"detail": {"resourceId": [scaled.which["ResourceId"]]}})

    def loaded() -> bool:
        scaled.measure(220, minutes=5)
        return scaled.desired() == 3

    until(loaded)
    (activity,) = until(
        lambda: [one for one in scaled.activities() if one["StatusCode"] == "Successful"]
    )
    assert activity["Description"] == "Setting desired count to 3."
    assert activity["Cause"].startswith(
        f"monitor alarm TargetTracking-{scaled.which['ResourceId']}"
    )
    assert activity["Cause"].endswith("in state ALARM triggered policy load")
    assert len(scaled.service.tasks()) == 3
    (event,) = until(events)
    assert event["source"] == "aws.application-autoscaling"
    assert event["detail"]["scaledToMax"] is True
    assert (event["detail"]["oldDesiredCapacity"], event["detail"]["newDesiredCapacity"]) == (1, 3)


@pytest.mark.slow
def test_a_service_scales_in_only_when_the_low_alarm_of_every_policy_fires(
    scaled: ScalableService,
) -> None:
    scaled.service.create(desired=3)
    scaled.service.steady()
    scaled.register(MinCapacity=1, MaxCapacity=3)
    scaled.track(50)
    scaled.track(50, name="other")

    def rings(policy: str) -> bool:
        scaled.measure(10, minutes=20, name=policy)
        return bool(scaled.alarm(policy, "Low")["StateValue"] == "ALARM")

    until(lambda: rings("load"))
    assert scaled.activities() == []  # the other policy has no data yet
    until(lambda: rings("other") and rings("load") and scaled.desired() == 1)
    (activity,) = scaled.activities()
    assert "AlarmLow" in activity["Cause"]


@pytest.mark.slow
def test_suspended_scaling_and_scale_in_during_a_deployment_do_nothing(
    scaled: ScalableService,
) -> None:
    scaled.service.create(desired=2)
    scaled.service.steady()
    both = ("DynamicScalingInSuspended", "DynamicScalingOutSuspended")
    scaled.register(MinCapacity=1, MaxCapacity=4, SuspendedState=dict.fromkeys(both, True))
    scaled.track(50)
    scaled.ring("High", 100)
    scaled.ring("Low", 10)
    assert scaled.desired() == 2
    scaled.register(SuspendedState=dict.fromkeys(both, False))
    scaled.service.add_task_set(percent=50)
    scaled.ring("Low", 10)
    assert scaled.desired() == 2
    scaled.ring("High", 100)
    assert scaled.desired() == 4  # scaling out is still allowed, up to MaxCapacity
    assert len(scaled.activities()) == 1


@pytest.mark.slow
@pytest.mark.parametrize("strategy", ["ROLLING", "BLUE_GREEN"])
def test_scale_in_waits_until_a_deployment_of_the_ecs_controller_has_ended(scaled, strategy):
    service = scaled.service

    def has_completed():
        deployments = service.described()["deployments"]
        return [deployment["rolloutState"] for deployment in deployments] == ["COMPLETED"]

    def deploy(bake_minutes):
        configuration = {"strategy": strategy, "bakeTimeInMinutes": bake_minutes}
        service.update(forceNewDeployment=True, deploymentConfiguration=configuration)

    service.create(desired=2, controller="ECS")
    service.update(loadBalancers=[])  # so that blue/green needs no listener rules
    until(has_completed)
    scaled.register(MinCapacity=1, MaxCapacity=2)
    scaled.track(50)

    deploy(bake_minutes=1440)
    scaled.ring("Low", 10)
    assert scaled.desired() == 2

    deploy(bake_minutes=0)
    until(has_completed)
    scaled.ring("Low", 10)
    assert scaled.desired() == 1


@pytest.mark.slow
def test_registering_a_target_clamps_the_desired_count_to_its_capacity_limits(
    scaled: ScalableService,
) -> None:
    scaled.service.create(desired=1)
    scaled.register(MinCapacity=2, MaxCapacity=3)
    assert scaled.desired() == 2
    scaled.service.scale(4)
    scaled.register(SuspendedState={"DynamicScalingInSuspended": True})
    assert scaled.desired() == 3
    assert [one["Cause"] for one in scaled.activities()] == [
        "maximum capacity was set to 3",
        "minimum capacity was set to 2",
    ]


@pytest.mark.slow
def test_the_request_count_per_target_alarm_uses_a_metric_that_the_balancer_publishes(
    scaled: ScalableService, world: World
) -> None:
    service = scaled.service
    service.create(desired=1, controller="ECS")
    until(lambda: service.events("steady"))
    scaled.register(MinCapacity=1, MaxCapacity=2)
    balancer = service.elb.describe_load_balancers(Names=[service.name])["LoadBalancers"][0]
    name = balancer["LoadBalancerArn"].partition(":loadbalancer/")[2]
    metric = {
        "PredefinedMetricType": "ALBRequestCountPerTarget",
        "ResourceLabel": f"{name}/{service.blue.rpartition(':')[2]}",
    }
    scaled.policy("load", TargetValue=2, PredefinedMetricSpecification=metric)
    alarm = scaled.alarm("load", "High")
    which = {key: alarm[key] for key in ("Namespace", "MetricName", "Dimensions")}
    until(lambda: world.client("cloudwatch").list_metrics(**which)["Metrics"])


@pytest.mark.slow
def test_step_scaling_and_scheduled_actions_are_refused_as_unsupported(
    scaled: ScalableService,
) -> None:
    scaled.service.create(desired=1)
    scaled.register(MinCapacity=1, MaxCapacity=2)
    with pytest.raises(ClientError, match="StageDoesNotImplement"):
        scaled.api.put_scaling_policy(
            PolicyName="steps",
            PolicyType="StepScaling",
            StepScalingPolicyConfiguration={"AdjustmentType": "ChangeInCapacity"},
            **scaled.which,
        )
    with pytest.raises(ClientError, match="StageDoesNotImplement"):
        scaled.api.put_scheduled_action(
            ScheduledActionName="night", Schedule="rate(1 day)", **scaled.which
        )


def test_target_tracking_rounds_up_and_respects_capacity_limits_and_the_cooldown() -> None:
    """``compute_required_tasks`` takes the running count, the metric and its target.
    ``plan_scale_out`` takes the capacity, the proposed count and, in a cooldown, the count before
    the last scale-out. A result of ``None`` means no change."""
    assert compute_required_tasks(3, 100, 50) == 6
    assert compute_required_tasks(3, 51, 50) == 4
    assert compute_required_tasks(3, 40, 50) == 3  # 2.4 tasks are rounded up
    three = Capacity(running=3, desired=3, minimum=2, maximum=8)
    assert plan_scale_out(three, 6, None) == 6
    assert plan_scale_out(three, 12, None) == 8
    assert plan_scale_out(three, 3, None) is None
    assert plan_scale_in(three, 1) == 2
    assert plan_scale_in(three, 3) is None
    grown = Capacity(running=6, desired=6, minimum=2, maximum=20)
    assert plan_scale_out(grown, 8, 3) is None  # in the cooldown of 3 → 6, +2 is too small
    assert plan_scale_out(grown, 12, 3) == 9  # the step of +6 is added to the earlier 3
    deployed = Capacity(running=6, desired=3, minimum=2, maximum=20)  # blue and green
    assert plan_scale_out(deployed, compute_required_tasks(6, 60, 50), None) == 8
