"""The doctor finds both roles of a service that the embedded ECS deploys."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.testing.service_deployments import Shifting, service
from quorumshift.adapters.aws.client import Client
from quorumshift.doctor.aws import service_deployments
from quorumshift.doctor.diagnose import CheckState
from quorumshift.doctor.facts import Identity
from quorumshift.doctor.gather import _Gathering
from quorumshift.doctor.roles import roles
from quorumshift.doctor.stage import stage_of
from tests.adapters.aws.api import Api
from tests.domain.doctor.fit_account import EXPECTED, expecting, fit

__all__ = ["service"]


def add_hooks(service: Shifting, iam: Any, functions: set[str]) -> str:
    """Returns the ARN of the role that is to call them, and which ECS cannot assume."""
    stage = service.stage
    trust = {
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"Service": "lambda.amazonaws.com"},
    }
    document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
    calls = iam.create_role(RoleName="calls", AssumeRolePolicyDocument=document)["Role"]["Arn"]
    hooks = [
        {"hookTargetArn": one, "roleArn": calls, "lifecycleStages": ["PRE_SCALE_UP"]}
        for one in functions
    ]
    service.ecs.update_service(
        cluster=stage.name,
        service=stage.name,
        deploymentConfiguration={
            "strategy": "BLUE_GREEN",
            "bakeTimeInMinutes": 0,
            "lifecycleHooks": hooks,
        },
    )
    return str(calls)


def test_both_roles_are_asked_for_all_that_ecs_does_with_them(
    service: Shifting, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The embedded AWS does not simulate policies. So here IAM only notes what it is asked."""
    stage, iam = service.stage, service.stage.world.client("iam")
    usual = EXPECTED.configuration
    expected = expecting(
        deployment=replace(usual.deployment, engine="ecs"),
        given_names=replace(usual.given_names, cluster=stage.name, service=stage.name),
    )
    functions = {f"arn:aws:lambda:{REGION}:{ACCOUNT}:function:{one}" for one in expected.hooks}
    calls = add_hooks(service, iam, functions)
    noting = Api("iam", simulate_principal_policy={"EvaluationResults": []})
    monkeypatch.setattr(iam, "simulate_principal_policy", noting.simulate_principal_policy)
    clients: Any = lambda name: Client(  # noqa: E731 # stands for Clients
        lambda: iam if name == "iam" else stage.world.client(name)
    )
    facts = fit(group=service_deployments.group(clients, expected))
    identity = Identity(ACCOUNT, f"arn:aws:iam::{ACCOUNT}:user/ada", REGION)
    with ThreadPoolExecutor(1) as pool:
        facts = _Gathering(pool, clients, expected, identity).last(facts)

    def asked(role: str) -> dict[str, set[str]]:
        return {
            one["ActionNames"][0].partition(":")[2]: set(one["ResourceArns"])
            for one in noting.asked("simulate_principal_policy")
            if one["PolicySourceArn"] == role
        }

    assert asked(calls) == {"InvokeFunction": functions}
    reads = ("Listeners", "Rules", "TargetGroups", "TargetHealth")
    assert asked(service.role) == {
        **{f"Describe{what}": {"*"} for what in reads},
        "RegisterTargets": {stage.blue, stage.green},
        "DeregisterTargets": {stage.blue, stage.green},
        "ModifyRule": {service.production, service.test},
        "ModifyListener": {stage.production, stage.test},
    }
    checks = {one.name: one for one in roles(expected, facts, stage_of(facts)).checks}
    assert checks["hook role"].state is CheckState.NG
    assert checks["hook role"].seen == "calls, assumed by lambda.amazonaws.com"
    assert checks["hook role may call the hooks"].state is CheckState.OK
