"""A service that moves to ECS's own deployments, or is adopted with them: no stack touches it."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorumshift.config.settings import measure_environment
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.domain.serialization import from_json
from quorumshift.names import Names
from tests.infra.deployment.resources import functions
from tests.infra.service.resources import groups
from tests.infra.template import Template, merged, stacks
from tests.synthesized import (
    ADOPTED_FROM_ECS,
    ADOPTS_EVERYTHING,
    BY_ECS,
    ETCD,
    HOOK_ROLE,
    MOVED,
    synthesized,
)

pytestmark = pytest.mark.extended

NAMES = Names("sample")
MOST_BYTES = 4096
"""Of all variables of a function (AWS Lambda Developer Guide, "Lambda quotas")."""


def imports(value: Any) -> set[str]:
    """The exports of other stacks that a template uses."""
    if isinstance(value, list):
        return set().union(*map(imports, value))
    if not isinstance(value, dict):
        return set()
    own = {str(value["Fn::ImportValue"])} if "Fn::ImportValue" in value else set()
    return own.union(*map(imports, value.values()))


def exports(document: dict[str, Any]) -> set[str]:
    outputs = document.get("Outputs", {}).values()
    return {each["Export"]["Name"] for each in outputs if "Export" in each}


def test_only_the_deployment_stack_and_the_update_checks_change() -> None:
    before, after = (stacks(synthesized(ETCD, changed)) for changed in ({}, MOVED))
    for template in (*before.values(), *after.values()):
        resources = template["Resources"].items()
        template["Resources"] = {
            name: body for name, body in resources if "UpdateCheck" not in name
        }
    assert {name for name in before if before[name] != after[name]} == {"sample-deployment"}


def test_the_engine_alone_cannot_be_changed() -> None:
    """CloudFormation removes no export that another stack uses, and so not the service."""
    before, engine_alone = (stacks(synthesized(ETCD, changed)) for changed in ({}, BY_ECS))
    used = imports(before["sample-deployment"]) & exports(before["sample-service"])
    assert used - exports(engine_alone["sample-service"]) == {"sample-service:ServiceName"}


def test_what_starts_deployments_knows_what_ecs_needs() -> None:
    template = Template(merged(synthesized(ETCD, MOVED)))
    assert not template.of("AWS::CodeDeploy::DeploymentGroup")
    variables = {
        name: function["Environment"]["Variables"] for name, function in functions(template).items()
    }
    knowing = [name for name in variables if "QUORUMSHIFT_EXISTING" in variables[name]]
    assert knowing == [NAMES.function("CreateDeployment")]
    told = variables[knowing[0]]
    moved = from_json(ExistingService, json.loads(template.text(told["QUORUMSHIFT_EXISTING"])))
    named = groups(template)
    assert [group.partition("<")[2].partition(".")[0] for group in moved.groups] == [
        named["sample-blue"],
        named["sample-green"],
    ]
    assert len(moved.alarms) == 6
    role = template.target(functions(template)[knowing[0]]["Role"])
    assert "elasticloadbalancing:DescribeRules" in template.granted(role)
    long = measure_environment({name: template.text(value) for name, value in told.items()})
    assert long < MOST_BYTES * 3 / 4, "names may be longer than the sample's"


def test_after_a_move_that_failed_the_listener_may_be_read(by_ecs: Template) -> None:
    """The service may still be CodeDeploy's then, and names no rule."""

    def readers(template: Template) -> set[str]:
        return {
            name
            for name, function in functions(template).items()
            if "elasticloadbalancing:DescribeListeners"
            in template.granted(template.target(function["Role"]))
        }

    measuring = map(NAMES.function, ("VerifyRollback", "NotifyFailed", "Watchdog", "Keep"))
    assert readers(Template(merged(synthesized(ETCD, MOVED)))) == set(measuring)
    assert readers(by_ecs) == set()


def test_an_adopted_service_of_codedeploy_moves_too() -> None:
    template = Template(merged(synthesized(ETCD, {**MOVED, **ADOPTS_EVERYTHING})))
    assert not template.of("AWS::ECS::Service")
    told = functions(template)[NAMES.function("CreateDeployment")]["Environment"]["Variables"]
    moved = from_json(ExistingService, json.loads(template.text(told["QUORUMSHIFT_EXISTING"])))
    assert moved.production == ADOPTS_EVERYTHING["adopt.production_listener"]


def test_an_adopted_service_of_ecs_is_told_the_same_and_may_keep_its_hooks() -> None:
    moved, adopted = (
        Template(merged(synthesized(ETCD, changed)))
        for changed in ({**MOVED, **ADOPTS_EVERYTHING}, ADOPTED_FROM_ECS)
    )
    assert not adopted.of("AWS::ECS::Service")
    assert not adopted.of("AWS::ElasticLoadBalancingV2::ListenerRule")
    one, other = (functions(each)[NAMES.function("CreateDeployment")] for each in (moved, adopted))
    told = [each["Environment"]["Variables"]["QUORUMSHIFT_EXISTING"] for each in (one, other)]
    assert told[0] == told[1]
    role = adopted.target(other["Role"])
    assert set(adopted.granted(role)) == set(moved.granted(role))
    roles = adopted.of("AWS::IAM::Role")
    assert [name for name in roles if HOOK_ROLE in json.dumps(roles[name])] == [role]


def test_the_service_that_a_stack_has_created_cannot_be_adopted_from_it() -> None:
    """CloudFormation creates before it removes, and no two log groups have one name."""
    made, adopted = (
        Template(merged(synthesized(ETCD, changed))).of("AWS::Logs::LogGroup")
        for changed in (BY_ECS, ADOPTED_FROM_ECS)
    )
    (new,) = adopted.keys() - made.keys()
    assert adopted[new] in made.values()
