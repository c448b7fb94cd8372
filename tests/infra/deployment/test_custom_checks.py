"""Tests the permissions and settings that custom checks (``[[checks]]``) add to the template.

The configuration has two Lambda checks (``smoke`` and ``prices``), a metric check (``time``), and
two pre-deploy steps: a command (``schema``) and a Lambda function (``migrate``).
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.config.checks import MAX_CHECKS_CHARACTERS, OwnCheck
from quorumshift.config.settings import Settings, measure_environment
from quorumshift.function_specs import FUNCTIONS
from tests.infra.deployment.resources import get_function_role, index_functions_by_name
from tests.infra.template import Template, merge_stacks
from tests.synthesized import BY_ECS, CUSTOM_ALARMS_AND_CHECKS, ETCD, synthesized

pytestmark = pytest.mark.extended

LAMBDA = "arn:aws:lambda:us-east-1:123456789012:function:"
CHECK_FUNCTION_ARNS = {f"{LAMBDA}orders-smoke:live", f"{LAMBDA}prices"}
MAX_ENVIRONMENT_BYTES = 4096
"""The limit for all of a function's variables (AWS Lambda Developer Guide, "Lambda quotas")."""


@pytest.mark.parametrize(
    ("engine", "between_steps"), [({}, "PollDeployment"), (BY_ECS, "BeforeAllowTraffic")]
)
def test_only_functions_that_run_custom_checks_may_invoke_the_check_functions(
    engine: Mapping[str, Any], between_steps: str
) -> None:
    """``between_steps`` is the function that runs the checks at each step of the traffic shift.
    With either engine, ``PollDeployment`` runs them once the new version leads."""
    template = Template(merge_stacks(synthesized(ETCD, {**engine, **CUSTOM_ALARMS_AND_CHECKS})))
    may = {
        state
        for state in FUNCTIONS
        if set(
            template.granted(get_function_role(template, state)).get("lambda:InvokeFunction", ())
        )
        >= CHECK_FUNCTION_ARNS
    }
    assert may == {"AfterAllowTestTraffic", between_steps, "PollDeployment"}
    logs = template.granted(get_function_role(template, between_steps))["logs:PutLogEvents"]
    assert any("/quorumshift/sample/evidence" in log for log in logs)
    poll = template.granted(get_function_role(template, "PollDeployment"))
    route = "DescribeRules" if engine else "DescribeListeners"
    assert {"cloudwatch:GetMetricData", f"elasticloadbalancing:{route}"} <= poll.keys()
    assert any("/quorumshift/sample/evidence" in log for log in poll["logs:PutLogEvents"])
    assert "logs:GetLogEvents" in template.granted(get_function_role(template, "AfterAllowTraffic"))


def read_poll_environment(template: Template) -> dict[str, str]:
    functions_by_name = index_functions_by_name(template)
    (name,) = [
        candidate for candidate in functions_by_name if candidate.endswith("-poll-deployment")
    ]
    environment = functions_by_name[name]["Environment"]["Variables"]
    return {name: template.text(value) for name, value in environment.items()}


def test_poll_deployment_gets_every_custom_check_in_its_environment() -> None:
    checks = Settings.read(
        read_poll_environment(Template(merge_stacks(synthesized(ETCD, CUSTOM_ALARMS_AND_CHECKS))))
    ).checks
    assert [check.name for check in checks] == ["smoke", "schema", "prices", "time", "migrate"]


def test_largest_allowed_checks_fit_lambdas_environment_size_limit(snaketron: Template) -> None:
    long = OwnCheck("n" * 40, holds="h" * (MAX_CHECKS_CHARACTERS // 5 - 16), metrics={"a": "b"})
    group = f"targetgroup/{'g' * 32}/{'0' * 16}"
    known = Settings.read(read_poll_environment(snaketron))
    most = replace(
        known, checks=(long,) * 5, balancer=group, target_groups=(group,) * 2
    ).environment()
    assert measure_environment(most) < MAX_ENVIRONMENT_BYTES


def test_only_the_pre_deploy_state_may_invoke_a_migration() -> None:
    template = Template(merge_stacks(synthesized(ETCD, CUSTOM_ALARMS_AND_CHECKS)))
    invokes = {
        state: template.granted(get_function_role(template, state)).get("lambda:InvokeFunction", ())
        for state in FUNCTIONS
    }
    assert [state for state in invokes if f"{LAMBDA}migrate" in invokes[state]] == ["RunPreDeploy"]


def test_a_command_step_can_neither_start_nor_stop_a_node():
    """The role may run only the pre-deploy task definition, and stop only tasks with its tag."""
    template = Template(merge_stacks(synthesized(ETCD, CUSTOM_ALARMS_AND_CHECKS)))
    own_role = get_function_role(template, "RunCommandStep")
    (runs,) = template.granted(own_role)["ecs:RunTask"]
    assert runs.endswith(":task-definition/pre-deploy-sample:*")
    statements = (one for owner, one in template.statements() if owner == own_role)
    (stops,) = (one for one in statements if one["Action"] == "ecs:StopTask")
    tag = {"aws:ResourceTag/quorumshift:pre-deploy": "pre-deploy-sample"}
    assert stops["Condition"] == {"StringEquals": tag}
