"""``doctor`` reports a deleted resource once, although two checks may find that it's gone."""

import pytest

from quorumshift.doctor import resource_types as types
from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose
from quorumshift.doctor.inventory import Search, list_stack_resources
from tests.doctor.accounts import EXPECTED, fit

NAMES, GONE, HEALTHY = EXPECTED.names, QueryResult(), fit()
STACK_RESOURCES = "stack resources"


def find_failures(kind, physical_id, **facts):
    """Return the findings of the failed checks, by name, after a stack's resource is deleted."""
    template = {"Resources": {"Gone": {"Type": kind, "Properties": {"ApplicationName": "app"}}}}
    if kind == types.SECRET:
        template["Resources"]["Gone"]["Properties"]["Name"] = "app/token"
    if kind == types.LISTENER:
        template["Resources"]["Gone"]["Properties"]["Port"] = 9090
    stack = "arn:aws:cloudformation:us-east-1:123456789012:stack/app-deployment/1"
    deleted = list_stack_resources(stack, {"Gone": physical_id}, template)
    groups = diagnose(EXPECTED, fit(deleted=QueryResult(Search(tuple(deleted), {})), **facts))
    checks = (check for group in groups for check in group.checks)
    return {check.name: check.seen for check in checks if check.state is CheckState.FAIL}


@pytest.mark.parametrize(
    ("check", "kind", "physical_id", "facts"),
    [
        (
            "functions of the hooks",
            types.FUNCTION,
            "app-after-install",
            {"functions": {**HEALTHY.functions, "app-after-install": GONE}},
        ),
        (
            "state machine app-deploy",
            types.STATE_MACHINE,
            "arn:aws:states:us-east-1:123456789012:stateMachine:app-deploy",
            {"machines": {**HEALTHY.machines, "app-deploy": GONE}},
        ),
        ("alarms", types.ALARM, "slow", {"alarms": QueryResult({"ill": "OK"})}),
        ("topic", types.TOPIC, f"arn:aws:sns:us-east-1:1:{NAMES.topic}", {"topic": GONE}),
        ("canary", types.SCHEDULE, NAMES.canary, {"schedule": GONE}),
        ("project", types.PROJECT, NAMES.project, {"project": GONE}),
        ("deployment group", types.DEPLOYMENT_GROUP, NAMES.deployment_group, {"setup": GONE}),
        ("application", types.APPLICATION, NAMES.application, {"application": GONE}),
        (
            "app/token",
            types.SECRET,
            "arn:aws:secretsmanager:us-east-1:123456789012:secret:app/token-a1B2c3",
            {"secrets": {**HEALTHY.secrets, "app/token": GONE}},
        ),
    ],
)
def test_a_deleted_resource_fails_only_its_own_check(check, kind, physical_id, facts):
    assert list(find_failures(kind, physical_id, **facts)) == [check]


def test_a_deleted_listener_fails_only_its_own_check():
    listeners = QueryResult(tuple(one for one in HEALTHY.listeners.value if one.port != 9090))
    failures = find_failures(types.LISTENER, "arn:listener/app/app/1/2", listeners=listeners)
    assert "test listener" in failures
    assert STACK_RESOURCES not in failures


def test_a_resource_is_reported_if_its_own_check_could_not_see_the_deletion():
    functions = {**HEALTHY.functions, "app-after-install": QueryResult(unknown="throttled")}
    failures = find_failures(types.FUNCTION, "app-after-install", functions=functions)
    assert list(failures) == [STACK_RESOURCES]


def test_a_missing_resource_does_not_hide_another_type_with_the_same_name():
    failures = find_failures("AWS::SQS::Queue", NAMES.project, project=GONE)
    assert failures.keys() == {"project", STACK_RESOURCES}
