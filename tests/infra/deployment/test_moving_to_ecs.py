"""Tests that moving a service to the ``ecs`` engine, or adopting one, leaves the service untouched.

A *moved* service sets ``deployment.moved_from_codedeploy``. An *adopted* service was created
outside quorumshift's stacks. ``QUORUMSHIFT_EXISTING`` describes such a service's target groups,
listeners and alarms. ``by_ecs`` is the template for the sample service with the ``ecs`` engine.
"""

import json
from typing import Any

import pytest

from quorumshift.config.settings import measure_environment
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.domain.serialization import from_json
from quorumshift.names import Names
from tests.infra.deployment.resources import index_functions_by_name
from tests.infra.service.resources import index_target_groups
from tests.infra.template import Template, merge_stacks, read_stack_templates
from tests.synthesized import (
    ADOPTED_FROM_ECS,
    ADOPTS_EVERYTHING,
    BY_ECS,
    ETCD,
    HOOK_ROLE,
    MOVED_TO_ECS_ENGINE,
    synthesized,
)

pytestmark = pytest.mark.extended

NAMES = Names("sample")
MAX_ENVIRONMENT_BYTES = 4096
"""The limit for all of a function's variables (AWS Lambda Developer Guide, "Lambda quotas")."""


def list_imports(value: Any) -> set[str]:
    """The exports of other stacks that a template uses."""
    if isinstance(value, list):
        return set().union(*map(list_imports, value))
    if not isinstance(value, dict):
        return set()
    direct_imports = {str(value["Fn::ImportValue"])} if "Fn::ImportValue" in value else set()
    return direct_imports.union(*map(list_imports, value.values()))


def list_exports(document: dict[str, Any]) -> set[str]:
    outputs = document.get("Outputs", {}).values()
    return {output["Export"]["Name"] for output in outputs if "Export" in output}


def test_moving_to_ecs_changes_only_the_deployment_stack_and_the_update_checks() -> None:
    before, after = (
        read_stack_templates(synthesized(ETCD, changed)) for changed in ({}, MOVED_TO_ECS_ENGINE)
    )
    for template in (*before.values(), *after.values()):
        resources = template["Resources"].items()
        template["Resources"] = {
            name: body for name, body in resources if "UpdateCheck" not in name
        }
    assert {name for name in before if before[name] != after[name]} == {"sample-deployment"}


def test_changing_only_the_engine_is_blocked_by_an_export_that_is_in_use() -> None:
    """CloudFormation refuses to remove an imported export, so the service can't be deleted."""
    before, engine_alone = (
        read_stack_templates(synthesized(ETCD, changed)) for changed in ({}, BY_ECS)
    )
    used = list_imports(before["sample-deployment"]) & list_exports(before["sample-service"])
    assert used - list_exports(engine_alone["sample-service"]) == {"sample-service:ServiceName"}


def test_only_create_deployment_gets_the_moved_services_target_groups_and_alarms() -> None:
    template = Template(merge_stacks(synthesized(ETCD, MOVED_TO_ECS_ENGINE)))
    assert not template.of("AWS::CodeDeploy::DeploymentGroup")
    variables = {
        name: function["Environment"]["Variables"]
        for name, function in index_functions_by_name(template).items()
    }
    knowing = [name for name in variables if "QUORUMSHIFT_EXISTING" in variables[name]]
    assert knowing == [NAMES.function("CreateDeployment")]
    told = variables[knowing[0]]
    moved = from_json(ExistingService, json.loads(template.text(told["QUORUMSHIFT_EXISTING"])))
    named = index_target_groups(template)
    # Each ARN contains a reference, rendered as <LogicalId.Attribute>.
    assert [group.partition("<")[2].partition(".")[0] for group in moved.groups] == [
        named["sample-blue"],
        named["sample-green"],
    ]
    assert len(moved.alarms) == 6  # three for each target group
    role = template.target(index_functions_by_name(template)[knowing[0]]["Role"])
    assert "elasticloadbalancing:DescribeRules" in template.granted(role)
    long = measure_environment({name: template.text(value) for name, value in told.items()})
    assert long < MAX_ENVIRONMENT_BYTES * 3 / 4, "names may be longer than the sample's"


def test_cleanup_functions_may_describe_listeners_only_for_a_moved_service(
    by_ecs: Template,
) -> None:
    """After a failed move, CodeDeploy may still control the service, which then has no listener
    rule."""

    def readers(template: Template) -> set[str]:
        return {
            name
            for name, function in index_functions_by_name(template).items()
            if "elasticloadbalancing:DescribeListeners"
            in template.granted(template.target(function["Role"]))
        }

    measuring = map(
        NAMES.function, ("VerifyRaft", "VerifyRollback", "NotifyFailed", "Watchdog", "Keep")
    )
    assert readers(Template(merge_stacks(synthesized(ETCD, MOVED_TO_ECS_ENGINE)))) == set(measuring)
    assert readers(by_ecs) == {NAMES.function("VerifyRaft")}  # it looks for other listeners


def test_adopted_codedeploy_service_moves_to_ecs_with_its_production_listener() -> None:
    template = Template(
        merge_stacks(synthesized(ETCD, {**MOVED_TO_ECS_ENGINE, **ADOPTS_EVERYTHING}))
    )
    assert not template.of("AWS::ECS::Service")
    told = index_functions_by_name(template)[NAMES.function("CreateDeployment")]["Environment"][
        "Variables"
    ]
    moved = from_json(ExistingService, json.loads(template.text(told["QUORUMSHIFT_EXISTING"])))
    assert moved.production == ADOPTS_EVERYTHING["adopt.production_listener"]


def test_adopted_ecs_service_is_set_up_like_a_moved_service_plus_its_hook_role() -> None:
    """Only CreateDeployment's policy includes ``HOOK_ROLE``, the role of the service's existing
    hooks."""
    moved, adopted = (
        Template(merge_stacks(synthesized(ETCD, changed)))
        for changed in ({**MOVED_TO_ECS_ENGINE, **ADOPTS_EVERYTHING}, ADOPTED_FROM_ECS)
    )
    assert not adopted.of("AWS::ECS::Service")
    assert not adopted.of("AWS::ElasticLoadBalancingV2::ListenerRule")
    one, other = (
        index_functions_by_name(each)[NAMES.function("CreateDeployment")]
        for each in (moved, adopted)
    )
    told = [each["Environment"]["Variables"]["QUORUMSHIFT_EXISTING"] for each in (one, other)]
    assert told[0] == told[1]
    role = adopted.target(other["Role"])
    assert set(adopted.granted(role)) == set(moved.granted(role))
    roles = adopted.of("AWS::IAM::Role")
    assert [name for name in roles if HOOK_ROLE in json.dumps(roles[name])] == [role]


def test_adopting_a_service_that_the_stack_created_is_blocked_by_a_duplicate_log_group() -> None:
    """CloudFormation creates new resources before deleting old ones, and log group names are
    unique."""
    made, adopted = (
        Template(merge_stacks(synthesized(ETCD, changed))).of("AWS::Logs::LogGroup")
        for changed in (BY_ECS, ADOPTED_FROM_ECS)
    )
    (new,) = adopted.keys() - made.keys()
    assert adopted[new] in made.values()
