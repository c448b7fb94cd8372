"""The rules that call the function Reconcile."""

from __future__ import annotations

import pytest

from tests.infra.deployment.resources import function_of
from tests.infra.template import Template
from tests.synthesized import ETCD, WITHOUT_RECONCILE, synthesized

DEPLOY = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-deploy"
HANDOVER = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"


def pattern(template: Template, name: str) -> tuple[list[str], dict[str, list[str]]]:
    """Source and detail of a rule that calls the function and nothing else."""
    (rule,) = [each for each in template.of("AWS::Events::Rule").values() if each["Name"] == name]
    (target,) = rule["Targets"]
    assert function_of(template, target["Arn"]) == "sample-reconcile"
    detail = {
        key: [template.text(value) for value in values]
        for key, values in rule["EventPattern"].get("detail", {}).items()
    }
    return rule["EventPattern"]["source"], detail


def test_it_is_called_when_a_task_of_this_service_starts_or_stops(template: Template) -> None:
    source, detail = pattern(template, "sample-tasks")
    assert source == ["aws.ecs"]
    assert detail == {
        "clusterArn": ["arn:aws:ecs:us-east-1:123456789012:cluster/sample-cluster"],
        "group": ["service:sample"],
        "lastStatus": ["RUNNING", "DEACTIVATING", "DEPROVISIONING", "STOPPED"],
    }


def test_it_is_called_for_ecs_events_of_this_service_only(template: Template) -> None:
    """For example, scaling in ends no task, because every task is protected."""
    assert pattern(template, "sample-service") == (["aws.ecs"], {})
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
def test_it_is_called_when_an_execution_has_ended(
    template: Template, rule: str, machine: str, ends: set[str]
) -> None:
    source, detail = pattern(template, rule)
    assert source == ["aws.states"]
    assert detail["stateMachineArn"] == [machine]
    assert set(detail["status"]) == ends


@pytest.mark.extended
def test_without_reconcile_nothing_calls_it() -> None:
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
