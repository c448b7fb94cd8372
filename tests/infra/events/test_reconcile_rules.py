"""Tests the EventBridge rules that invoke the ``Reconcile`` function."""

import pytest

from tests.infra.deployment.resources import resolve_function_name
from tests.infra.template import Template
from tests.synthesized import ETCD, WITHOUT_RECONCILE, synthesized

DEPLOY = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
HANDOVER = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"


def get_event_pattern(template: Template, name: str) -> tuple[list[str], dict[str, list[str]]]:
    """Return a rule's ``source`` and ``detail`` patterns, and check that it targets only
    Reconcile."""
    (rule,) = [
        candidate
        for candidate in template.of("AWS::Events::Rule").values()
        if candidate["Name"] == name
    ]
    (target,) = rule["Targets"]
    assert resolve_function_name(template, target["Arn"]) == "sample-reconcile"
    detail = {
        key: [template.text(value) for value in values]
        for key, values in rule["EventPattern"].get("detail", {}).items()
    }
    return rule["EventPattern"]["source"], detail


def test_reconcile_is_invoked_when_a_task_of_the_service_starts_or_stops(
    template: Template,
) -> None:
    source, detail = get_event_pattern(template, "sample-tasks")
    assert source == ["aws.ecs"]
    assert detail == {
        "clusterArn": ["arn:aws:ecs:us-east-1:123456789012:cluster/sample-cluster"],
        "group": ["service:sample"],
        "lastStatus": ["RUNNING", "DEACTIVATING", "DEPROVISIONING", "STOPPED"],
    }


def test_reconcile_is_invoked_for_ecs_service_actions_of_this_service_only(
    template: Template,
) -> None:
    """For example, ECS reports that it can't scale in because every task is protected."""
    assert get_event_pattern(template, "sample-service") == (["aws.ecs"], {})
    rules = template.of("AWS::Events::Rule").values()
    (rule,) = [each for each in rules if each["Name"] == "sample-service"]
    assert rule["EventPattern"]["detail-type"] == ["ECS Service Action"]
    (service,) = rule["EventPattern"]["resources"]
    named = "arn:aws:ecs:us-east-1:123456789012:service/sample-cluster/sample"
    assert template.text(service) == named


@pytest.mark.parametrize(
    ("rule", "machine", "ends"),
    [
        ("sample-deploy-ended", DEPLOY, {"SUCCEEDED", "FAILED", "TIMED_OUT", "ABORTED"}),
        ("sample-handover-ended", HANDOVER, {"SUCCEEDED"}),
    ],
)
def test_reconcile_is_invoked_when_a_deployment_ends_or_a_handover_succeeds(
    template: Template, rule: str, machine: str, ends: set[str]
) -> None:
    source, detail = get_event_pattern(template, rule)
    assert source == ["aws.states"]
    assert detail["stateMachineArn"] == [machine]
    assert set(detail["status"]) == ends


@pytest.mark.extended
def test_no_reconcile_rules_are_created_with_reconcile_off() -> None:
    (template,) = synthesized(ETCD, WITHOUT_RECONCILE).glob("*-deployment.template.json")
    text = template.read_text()
    assert "sample-deploy-watchdog" in text
    for rule in (
        "sample-tasks",
        "ECS Service Action",
        "sample-deploy-ended",
        "sample-handover-ended",
    ):
        assert rule not in text
