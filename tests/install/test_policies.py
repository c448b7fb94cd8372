"""The policies that ``quorumshift policy`` prints. tests/rehearsal/test_company.py uses them."""

from __future__ import annotations

import fnmatch
import json

import pytest
from policy_sentry.shared.iam_data import get_service_prefix_data

from infra.permissions.callers import COMMANDS, ROLLING
from quorumshift.config import load
from quorumshift.doctor.diagnose import all_queries
from quorumshift.install.permissions import denied_actions
from quorumshift.install.policies import Policies
from tests import synthesized
from tests.adapters.aws.api import Api, refusal
from tests.install.test_template import stack

PREFIX = "arn:aws::us-east-1:123456789012:"
KEYS = [{}, synthesized.GUARDS_ONE, synthesized.GUARDS_NINE, synthesized.IN_A_COMPANY]
ROLE = {"adopt.task_role": "arn:aws:iam::123456789012:role/task"}
NAMED = {
    "FunctionName": ("lambda:CreateFunction", "function:{}"),
    "LogGroupName": ("logs:CreateLogGroup", "log-group:{}:*"),
    "StateMachineName": ("states:CreateStateMachine", "stateMachine:{}"),
    "QueueName": ("sqs:CreateQueue", "{}"),
    "TopicName": ("sns:CreateTopic", "{}"),
    "TableName": ("dynamodb:CreateTable", "table/{}"),
    "AlarmName": ("cloudwatch:PutMetricAlarm", "alarm:{}"),
    "Rule": ("events:PutRule", "rule/{}"),
    "Schedule": ("scheduler:CreateSchedule", "schedule/default/{}"),
}


def policies(keys):
    return Policies(load(synthesized.ROLLING, keys), PREFIX)


def allows(policy, action, resource=None):
    def fits(value, patterns):
        return value is None or any(fnmatch.fnmatchcase(value, one) for one in patterns)

    return any(
        fits(action, s["Action"]) and fits(resource, s["Resource"]) for s in policy["Statement"]
    )


@pytest.mark.parametrize("keys", KEYS)
@pytest.mark.parametrize("kind", ["install", "on-call", "cloudformation"])
def test_each_action_exists_and_iam_takes_the_size(kind, keys):
    policy = policies(keys).of(kind)
    inline = (kind, keys) == ("on-call", synthesized.GUARDS_NINE)  # all names are the longest
    assert len(json.dumps(policy, separators=(",", ":"))) <= (10240 if inline else 6144)
    for action in {one for statement in policy["Statement"] for one in statement["Action"]}:
        service, _, name = action.partition(":")
        assert fnmatch.filter(get_service_prefix_data(service)["privileges"], name), action


def needed(*verbs):
    found = {
        one for names, needs in COMMANDS.items() if {*names} & {*verbs} for one in needs.each()
    }
    found |= {action for query in all_queries() for action in query.actions}
    return {one for one in found if not one.startswith("codedeploy:")}


def test_on_call_has_what_the_operating_commands_need_and_cannot_change_the_guard():
    policy = policies(synthesized.GUARDS_ONE | ROLE).of("on-call")
    verbs = ("watch", "report", "status", "list", "deploy", "stop", "approve", "replace", "unlock")
    assert [one for one in {*needed(*verbs), *ROLLING.each()} if not allows(policy, one)] == []
    assert not any(allows(policy, one) for one in ("cloudformation:DeleteStack", "iam:CreateRole"))


def test_install_has_what_its_commands_need():
    policy = policies(synthesized.IN_A_COMPANY).of("install")
    assert [
        one for one in needed("init", "install", "status", "unlock") if not allows(policy, one)
    ] == []


@pytest.mark.parametrize("keys", KEYS)
def test_cloudformation_may_create_each_resource_of_the_stack_and_none_of_another(keys):
    policy = policies(keys).of("cloudformation")
    for one in stack(keys).template["Resources"].values():
        _, service, kind = one["Type"].split("::")
        prefix = {"StepFunctions": "states", "CloudFormation": "lambda"}.get(
            service, service.lower()
        )
        assert any(a.startswith(f"{prefix}:") for s in policy["Statement"] for a in s["Action"]), (
            kind
        )
        for key, name in one.get("Properties", {}).items():
            if (known := NAMED.get(kind if key == "Name" else key)) and isinstance(name, str):
                arn = f"arn:aws:{prefix}:us-east-1:123456789012:{known[1]}"
                assert allows(policy, known[0], arn.format(name)), name
                assert not allows(policy, known[0], arn.format("theirs"))


@pytest.mark.parametrize(
    ("result", "is_denied"),
    [
        ({}, True),
        ({"EvalDecision": "allowed"}, False),
        ({"MissingContextValues": ["aws:RequestTag/team"]}, False),
        ({"OrganizationsDecisionDetail": {"AllowedByOrganizations": False}}, False),
        (None, False),
    ],
)
def test_only_what_iam_is_sure_of_refuses_an_installation(result, is_denied):
    results = [{"EvalActionName": "any", "EvalDecision": "implicitDeny", **(result or {})}]
    answer = refusal("AccessDenied") if result is None else {"EvaluationResults": results}
    iam = Api("iam", simulate_principal_policy=answer)
    denied = denied_actions(iam, "arn:aws:iam::123456789012:user/ada", policies({}))
    assert ("scheduler:CreateSchedule" in denied) is is_denied
