"""Tests the traffic steps, overlaps, alarms, circuit breaker and events of ECS-native deployments.

``hook(stage, *statuses)`` configures a hook that returns those statuses in order. ``hook.weights``
lists the (test, production) weights in its invocations, each as [new, old]. ``service.at`` waits
for a lifecycle stage, and ``service.end`` for a final status (SUCCESSFUL by default).

``hook.asked`` lists the events that the hooks received. The service has one task.
"""

import threading
import uuid
from collections.abc import Mapping
from typing import Any

import pytest
from moto.ecs.exceptions import ECSException

from awsstage.ecs import deployment_configuration as configuration
from awsstage.ecs.deployments.lifecycle import Lifecycle
from awsstage.ecs.uncertain import ProtectedTaskPolicy, SurvivorPolicy, Uncertain
from awsstage.testing.lifecycle_hooks import Hooks, hook
from awsstage.testing.service import until
from awsstage.testing.service_deployments import TrafficShiftingService, service
from awsstage.testing.waiting import capture_events

__all__ = ["hook", "service"]

LONG_BAKE_MINUTES = 1440
"""A bake time that outlasts any test."""


@pytest.fixture
def uncertain(service: TrafficShiftingService, monkeypatch: pytest.MonkeyPatch) -> Uncertain:
    """This test's own settings for undocumented ECS behaviour, which ``Uncertain`` explains."""
    deployments = service.stage.engine.deployments
    monkeypatch.setattr(deployments, "uncertain", Uncertain())
    return deployments.uncertain


def build_strategy(strategy: str, **settings: float) -> dict[str, Any]:
    key = f"{strategy.lower()}Configuration"
    return {"strategy": strategy, "bakeTimeInMinutes": 0, key: settings}


@pytest.mark.parametrize(
    ("asked", "steps"),
    [
        # By default, LINEAR shifts 10% every 6 minutes, and CANARY shifts 5% for 10 minutes.
        (build_strategy("LINEAR"), [(10.0 * n, 6) for n in range(1, 10)] + [(100, 0)]),
        (
            build_strategy("LINEAR", stepPercent=33.4, stepBakeTimeInMinutes=1),
            [(33.4, 1), (66.8, 1), (100, 0)],
        ),
        (build_strategy("LINEAR", stepPercent=100), [(100, 0)]),
        (build_strategy("CANARY"), [(5, 10), (100, 0)]),
        (
            build_strategy("CANARY", canaryPercent=0.1, canaryBakeTimeInMinutes=0),
            [(0.1, 0), (100, 0)],
        ),
        ({"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0}, [(100, 0)]),
    ],
)
def test_each_strategy_is_parsed_into_traffic_percentages_and_bake_minutes(
    asked: Mapping[str, Any], steps: list[tuple[float, float]]
) -> None:
    assert list(configuration.parse_configuration(asked).steps) == steps


@pytest.mark.parametrize(
    "asked",
    [
        build_strategy("LINEAR", stepPercent=2.9),  # the minimum is 3
        build_strategy("LINEAR", stepPercent=10.05),  # not a multiple of 0.1
        build_strategy("CANARY", canaryPercent=0),
        build_strategy("CANARY", canaryBakeTimeInMinutes=1441),  # the maximum is 1440
        build_strategy("LINEAR", stepPercent=10) | {"strategy": "CANARY"},
        {"strategy": "SUDDEN"},
    ],
)
def test_an_invalid_strategy_configuration_is_refused(asked: Mapping[str, Any]) -> None:
    with pytest.raises(ECSException):
        configuration.parse_configuration(asked)


@pytest.mark.slow
def test_a_canary_invokes_hooks_before_each_step_and_rolls_back_when_a_hook_fails(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    weights = service.weights(service.production)
    deployment = service.deploy(
        strategy="CANARY",
        canaryConfiguration={"canaryPercent": 12.5, "canaryBakeTimeInMinutes": 0},
        lifecycleHooks=[
            hook("PRODUCTION_TRAFFIC_SHIFT", "SUCCEEDED"),
            hook("PRE_PRODUCTION_TRAFFIC_SHIFT", "SUCCEEDED"),
            hook("POST_PRODUCTION_TRAFFIC_SHIFT", "FAILED"),
        ],
    )
    service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert hook.weights("PRE_PRODUCTION_TRAFFIC_SHIFT") == [([], [0, 100]), ([], [12.5, 87.5])]
    assert hook.weights("PRODUCTION_TRAFFIC_SHIFT") == [
        ([], [12.5, 87.5]),
        ([], [100, 0]),
        ([], [0, 100]),
    ]
    assert service.weights(service.production) == weights
    seen = [event.data for event in service.stage.world.events.all("traffic")]
    assert [each["green"] for each in seen if each.get("deployment") == deployment] == [
        12.5,
        100,
        0,
    ]


@pytest.mark.slow
@pytest.mark.parametrize("survivor", ["serving", "completed"])
def test_a_second_deployment_stops_the_first_and_cleans_up_its_tasks(
    service: TrafficShiftingService, uncertain: Uncertain, hook: Hooks, survivor: SurvivorPolicy
) -> None:
    """``survivor`` selects the second deployment's source revision: the one that's serving traffic,
    or the last one that was deployed successfully."""
    uncertain.survivor = survivor
    (old,) = service.stage.tasks()
    first = service.deploy(bakeTimeInMinutes=LONG_BAKE_MINUTES)
    baking = service.at(first, "BAKE_TIME")
    revisions = [baking["targetServiceRevision"]["arn"], baking["sourceServiceRevisions"][0]["arn"]]
    second = service.deploy(lifecycleHooks=[hook("RECONCILE_SERVICE", "SUCCEEDED")])
    stopped = service.end(first, "STOPPED")
    assert "newer deployment" in stopped["statusReason"]
    ended = service.end(second)
    assert service.stages(second)[:2] == ["RECONCILE_SERVICE", "PRE_SCALE_UP"]
    assert len(hook.asked()) == 1
    (source,) = ended["sourceServiceRevisions"]
    assert source["arn"] == revisions[0 if survivor == "serving" else 1]
    (left,) = service.stage.tasks()
    assert left["taskArn"] != old["taskArn"]
    assert service.tasks(ended["targetServiceRevision"]["arn"]) == [left]


@pytest.mark.slow
def test_a_third_deployment_succeeds_if_it_starts_while_the_first_is_still_stopping(
    service, monkeypatch
):
    third_started, mark_stopped = threading.Event(), Lifecycle._mark_stopped

    def stop_after_the_third_starts(lifecycle, cause):
        third_started.wait()
        mark_stopped(lifecycle, cause)

    monkeypatch.setattr(Lifecycle, "_mark_stopped", stop_after_the_third_starts)
    first = service.deploy(bakeTimeInMinutes=LONG_BAKE_MINUTES)
    service.at(first, "BAKE_TIME")

    second, third = service.deploy(), service.deploy()
    third_started.set()

    service.end(second, "STOPPED")
    revision = service.end(third)["targetServiceRevision"]["arn"]
    (task,) = service.stage.tasks()
    assert service.tasks(revision) == [task]


@pytest.mark.slow
def test_a_failed_reconcile_service_hook_rolls_back_to_the_serving_revision(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    first = service.deploy(bakeTimeInMinutes=LONG_BAKE_MINUTES)
    serving = service.at(first, "BAKE_TIME")["targetServiceRevision"]["arn"]
    weights = service.weights(service.production)
    second = service.deploy(lifecycleHooks=[hook("RECONCILE_SERVICE", "FAILED")])
    ended = service.end(second, "ROLLBACK_SUCCESSFUL")
    assert ended["rollback"]["serviceRevisionArn"] == serving
    assert service.weights(service.production) == weights
    assert service.stage.tasks() == service.tasks(serving)


@pytest.mark.slow
def test_an_abort_leaves_both_revisions_running_until_the_next_deployment(
    service: TrafficShiftingService, uncertain: Uncertain
) -> None:
    uncertain.takes_abort = True  # ECS accepts the ABORT stop type
    first = service.deploy(bakeTimeInMinutes=LONG_BAKE_MINUTES)
    service.at(first, "BAKE_TIME")
    weights = service.weights(service.production)
    service.ecs.stop_service_deployment(serviceDeploymentArn=first, stopType="ABORT")
    assert service.end(first, "STOPPED")["stoppedAt"]
    assert len(service.stage.tasks()) == 2
    assert service.weights(service.production) == weights
    service.end(service.deploy())
    assert len(service.stage.tasks()) == 1


@pytest.mark.slow
def test_a_hook_failure_in_a_rollback_leaves_both_revisions_until_the_next_deployment(
    service: TrafficShiftingService, hook: Hooks, uncertain: Uncertain
) -> None:
    """``answer_back`` sets the status that hooks return during a rollback. With
    ``tells_failed_hooks`` off, EventBridge gets no HOOK_FAILED event."""
    uncertain.tells_failed_hooks = False
    hook_events = capture_events(service.stage.world, {"detail-type": ["ECS Hook State Change"]})
    hook.answer_back("FAILED")
    hooks = [hook("POST_SCALE_UP", "FAILED"), hook("TEST_TRAFFIC_SHIFT", "SUCCEEDED")]
    ended = service.end(service.deploy(lifecycleHooks=hooks), "ROLLBACK_FAILED")
    assert "TEST_TRAFFIC_SHIFT lifecycle hook(s) failed" in ended["statusReason"]
    assert "POST_SCALE_UP lifecycle hook(s) failed" in ended["rollback"]["reason"]
    assert [one["detail"]["eventName"] for one in hook_events()] == ["HOOK_IN_PROGRESS"] * 2
    assert len(service.stage.tasks()) == 2
    service.end(service.deploy())
    assert len(service.stage.tasks()) == 1


class Alarm:
    """A CloudWatch alarm whose state the test sets directly."""

    def __init__(self, service: TrafficShiftingService) -> None:
        self._client = service.stage.world.client("cloudwatch")
        self.name = f"alarm-{uuid.uuid4().hex[:6]}"
        self._client.put_metric_alarm(
            AlarmName=self.name,
            Namespace="Test",
            MetricName=self.name,
            Statistic="Average",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1,
            ComparisonOperator="GreaterThanThreshold",
            TreatMissingData="ignore",
        )

    def set(self, state: str) -> None:
        self._client.set_alarm_state(AlarmName=self.name, StateValue=state, StateReason="test")


@pytest.mark.slow
def test_an_alarm_rolls_back_unless_it_was_firing_before_the_deployment(
    service: TrafficShiftingService,
) -> None:
    alarm = Alarm(service)
    watched = {"alarmNames": [alarm.name], "enable": True, "rollback": True}
    deployment = service.deploy(bakeTimeInMinutes=LONG_BAKE_MINUTES, alarms=watched)
    assert service.at(deployment, "BAKE_TIME")["alarms"]["status"] == "MONITORING"
    alarm.set("ALARM")
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert ended["alarms"] == {
        "status": "TRIGGERED",
        "alarmNames": [alarm.name],
        "triggeredAlarmNames": [alarm.name],
    }
    assert alarm.name in ended["statusReason"]
    assert service.end(service.deploy(alarms=watched))["alarms"]["status"] == "DISABLED"


@pytest.mark.slow
def test_an_alarm_rollback_can_be_set_to_wait_for_the_running_hook(
    service: TrafficShiftingService, hook: Hooks, uncertain: Uncertain
) -> None:
    uncertain.alarms_wait_for_hooks = True
    alarm = Alarm(service)
    deployment = service.deploy(
        bakeTimeInMinutes=LONG_BAKE_MINUTES,
        alarms={"alarmNames": [alarm.name], "enable": True, "rollback": True},
        lifecycleHooks=[hook("POST_SCALE_UP", *["IN_PROGRESS"] * 6, "SUCCEEDED")],
    )
    until(hook.asked)
    alarm.set("ALARM")
    service.end(deployment, "ROLLBACK_SUCCESSFUL")
    # The next stage started, so the hook was allowed to finish.
    assert "TEST_TRAFFIC_SHIFT" in service.stages(deployment)


@pytest.mark.slow
def test_alarms_can_be_set_to_add_a_bake_time(
    service: TrafficShiftingService, uncertain: Uncertain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("awsstage.ecs.deployments.models.ALARM_BAKE", LONG_BAKE_MINUTES)
    uncertain.bakes_for_alarms = True
    watched = {"alarmNames": [Alarm(service).name], "enable": True, "rollback": True}
    deployment = service.deploy(alarms=watched)
    service.at(deployment, "BAKE_TIME")
    service.ecs.stop_service_deployment(serviceDeploymentArn=deployment)
    service.end(deployment, "ROLLBACK_SUCCESSFUL")


@pytest.mark.slow
def test_tasks_that_exit_at_startup_trigger_the_circuit_breaker(
    service: TrafficShiftingService,
) -> None:
    rules = {"enable": True, "rollback": True}
    deployment = service.deploy("exit", deploymentCircuitBreaker=rules)
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")
    assert ended["deploymentCircuitBreaker"] == {
        "status": "TRIGGERED",
        "failureCount": 3,
        "threshold": 3,  # the smallest default threshold
    }
    assert "circuit breaker" in ended["statusReason"]


@pytest.mark.slow
def test_eventbridge_receives_deployment_and_hook_state_changes(
    service: TrafficShiftingService, hook: Hooks
) -> None:
    name = service.stage.name
    arn = f"arn:aws:ecs:us-east-1:123456789012:service/{name}/{name}"
    states = capture_events(service.stage.world, {"source": ["aws.ecs"], "resources": [arn]})
    hooks = capture_events(service.stage.world, {"detail-type": ["ECS Hook State Change"]})
    deployment = service.deploy(lifecycleHooks=[hook("POST_SCALE_UP", "FAILED")])
    ended = service.end(deployment, "ROLLBACK_SUCCESSFUL")

    def told() -> list[tuple[str, str]]:
        kind = "ECS Deployment State Change"
        details = [event["detail"] for event in states() if event["detail-type"] == kind]
        return [(one["eventName"], one["deploymentId"].partition("/")[2]) for one in details]

    until(lambda: len(told()) == 4)
    target, source = (
        one["arn"].rpartition("/")[2]
        for one in (ended["targetServiceRevision"], *ended["sourceServiceRevisions"])
    )
    assert told() == [
        ("SERVICE_DEPLOYMENT_IN_PROGRESS", target),
        ("SERVICE_DEPLOYMENT_FAILED", target),
        ("SERVICE_DEPLOYMENT_IN_PROGRESS", source),
        ("SERVICE_DEPLOYMENT_COMPLETED", source),
    ]
    until(lambda: len(hooks()) == 2)
    assert [event["detail"]["eventName"] for event in hooks()] == [
        "HOOK_IN_PROGRESS",
        "HOOK_FAILED",
    ]
    assert {event["detail"]["serviceDeploymentArn"] for event in hooks()} == {deployment}


@pytest.mark.slow
@pytest.mark.parametrize("protected", ["leave", "end"])
def test_a_deployment_can_be_set_to_leave_or_stop_protected_tasks_instead_of_waiting(
    service: TrafficShiftingService, uncertain: Uncertain, protected: ProtectedTaskPolicy
) -> None:
    uncertain.protected = protected  # "leave" keeps protected tasks running; "end" stops them
    (old,) = service.stage.tasks()
    service.stage.protect([old["taskArn"]])
    service.end(service.deploy())
    stays = old["taskArn"] in [task["taskArn"] for task in service.stage.tasks()]
    assert stays == (protected == "leave")
    if stays:
        service.stage.protect([old["taskArn"]], on=False)
        until(lambda: len(service.stage.tasks()) == 1)


@pytest.mark.slow
def test_uncertain_settings_can_omit_response_fields_and_run_hooks_after_the_shift(
    service: TrafficShiftingService, uncertain: Uncertain, hook: Hooks
) -> None:
    """With these settings off, the weights change while the shift's hook is still in progress, each
    hook invocation has a new ID, and the circuit breaker is disabled."""
    uncertain.shows_hook_details = uncertain.shows_pre_production = False
    uncertain.keeps_execution_id = uncertain.asks_before_shift = uncertain.breaks_circuit = False
    before = service.weights(service.production)
    deployment = service.deploy(
        deploymentCircuitBreaker={"enable": True, "rollback": True},
        lifecycleHooks=[
            hook("PRE_PRODUCTION_TRAFFIC_SHIFT", "IN_PROGRESS", "IN_PROGRESS", "SUCCEEDED"),
            hook("PRODUCTION_TRAFFIC_SHIFT", "IN_PROGRESS"),
        ],
    )
    until(lambda: service.weights(service.production) == before[::-1])
    events = hook.asked()
    assert len({event["executionId"] for event in events}) == len(events)
    described = service.look(deployment)
    assert described["deploymentCircuitBreaker"]["status"] == "DISABLED"
    for configured in (service.stage.described(), described):
        hooks = configured["deploymentConfiguration"]["lifecycleHooks"]
        assert "hookDetails" not in hooks[0]
    uncertain.names_deployment = False
    answer = service.ecs.update_service(
        cluster=service.stage.name, service=service.stage.name, desiredCount=1
    )
    assert "currentServiceDeployment" not in answer["service"]
    service.ecs.stop_service_deployment(serviceDeploymentArn=deployment)
    service.end(deployment, "ROLLBACK_SUCCESSFUL")
