"""Roles: who may assume them, what they need, and what is denied."""

from __future__ import annotations

import json
import types
from typing import Any

from quorumshift.doctor.aws import permissions, roles
from quorumshift.doctor.facts import Identity
from tests.adapters.aws.api import Api
from tests.adapters.aws.doctor.answers import REGION, answering
from tests.domain.doctor.fit_account import DEFINITION, EXPECTED, GROUP


def test_who_may_take_a_role_is_read_from_its_trust(clients: Any) -> None:
    iam = clients("iam")
    trust = {
        "Version": "2012-10-17",
        "Statement": [
            {
                "Effect": "Allow",
                "Principal": {"Service": ["ecs-tasks.amazonaws.com", "lambda.amazonaws.com"]},
                "Action": "sts:AssumeRole",
            },
            {
                "Effect": "Deny",
                "Principal": {"Service": "codedeploy.amazonaws.com"},
                "Action": "sts:AssumeRole",
            },
        ],
    }
    made = iam.create_role(
        RoleName="tasks", Path="/app/", AssumeRolePolicyDocument=json.dumps(trust)
    )
    found = roles.role(clients, made["Role"]["Arn"]).there
    assert found.trusts == {"ecs-tasks.amazonaws.com", "lambda.amazonaws.com"}
    assert roles.role(clients, "arn:aws:iam::123456789012:role/nobody").absent


def test_a_simulation_names_what_is_denied_on_what() -> None:
    def simulate(ResourceArns: list[str], **_: Any) -> dict[str, Any]:
        results = [
            {
                "EvalResourceName": arn,
                "EvalResourceDecision": "allowed" if arn.endswith("/t") else "implicitDeny",
            }
            for arn in ResourceArns
        ]
        result = {
            "EvalActionName": "iam:PassRole",
            "EvalDecision": "implicitDeny",
            "ResourceSpecificResults": results,
        }
        return {"EvaluationResults": [result]}

    iam = answering(iam=Api("iam", simulate_principal_policy=simulate))
    role = "arn:aws:iam::123456789012:role/{}"
    asked = roles.Permission("iam:PassRole", (role.format("t"), role.format("e")))
    found = roles.denied(iam, role.format("codedeploy"), [asked])
    assert found.value == ("iam:PassRole on role/e is denied",)


def test_the_execution_role_is_asked_for_whole_arns_of_secrets() -> None:
    identity = Identity("123456789012", "arn:aws:iam::123456789012:user/ada", REGION)
    arn = "arn:aws:secretsmanager:us-east-1:123456789012:secret:app/{}"
    secrets = {"A": arn.format("one-a1B2c3:password::"), "B": arn.format("two"), "C": "parameter"}
    container: Any = types.SimpleNamespace(secrets=secrets)
    definition: Any = types.SimpleNamespace(containers=(container,))
    _, reads = permissions.of_execution(identity, EXPECTED, definition)
    assert reads.resources == (arn.format("one-a1B2c3"), arn.format("two-AAAAAA"))


def test_codedeploy_is_asked_for_what_a_deployment_does() -> None:
    identity = Identity("123456789012", "arn:aws-cn:iam::123456789012:user/ada", "cn-north-1")
    asked = permissions.of_deployment(identity, EXPECTED, GROUP, DEFINITION)
    by_action = {one.action: one.resources for one in asked}
    assert by_action["iam:PassRole"] == ("arn:t", "arn:e")
    assert by_action["lambda:InvokeFunction"][0] == (
        "arn:aws-cn:lambda:cn-north-1:123456789012:function:app-before-install"
    )
