"""Tests the template for the ``ecs`` engine, whose hooks run whoever starts a deployment.

``by_ecs`` is the template for the sample service with the ``ecs`` engine. A template's ``target``
method resolves a reference to a logical ID, and ``granted`` maps a role's allowed actions to their
resources (see ``tests/infra/template.py``).
"""

from typing import Any

import pytest

from quorumshift.config import load
from quorumshift.domain.deployment.strategy import VOTE_RETURN_STAGES, stage_of_hook
from quorumshift.names import HOOKS, Names
from tests.infra.deployment.resources import index_functions_by_name
from tests.infra.service.resources import index_target_groups
from tests.infra.template import Template, list_alarm_metrics, merge_stacks, read_stack_templates
from tests.synthesized import (
    ADOPT,
    BY_ECS,
    CUSTOM_ALARMS_AND_CHECKS,
    ETCD,
    SCALING,
    SLOW_CANARY,
    synthesized,
)

NAMES = Names("sample")


def list_lifecycle_hooks(template: Template) -> list[dict[str, Any]]:
    configuration = template.one("AWS::ECS::Service")["DeploymentConfiguration"]
    return list(configuration["LifecycleHooks"])


def test_service_uses_the_ecs_controller_and_has_no_codedeploy_resources_or_grants(
    by_ecs: Template,
) -> None:
    service = by_ecs.one("AWS::ECS::Service")
    assert service["DeploymentController"] == {"Type": "ECS"}
    assert (service["ServiceName"], service["TaskDefinition"]) == ("sample", "sample")
    kinds = {resource["Type"] for resource in by_ecs.resources.values()}
    assert not [kind for kind in kinds if "CodeDeploy" in kind]
    assert not [
        action
        for _, statement in by_ecs.statements()
        for action in [statement["Action"]]
        if "codedeploy" in str(action)
    ]


def test_each_lifecycle_stage_invokes_its_hook_and_rolls_back_on_timeout(by_ecs: Template) -> None:
    """The last hook also handles the stages in which the votes may have to return to blue."""
    asked = {
        stage: by_ecs.text(hook["HookTargetArn"]).rpartition(":")[2]
        for hook in list_lifecycle_hooks(by_ecs)
        for stage in hook["LifecycleStages"]
    }
    last = NAMES.function(HOOKS[-1])
    assert asked == {
        **{stage_of_hook(hook): NAMES.function(hook) for hook in HOOKS},
        **dict.fromkeys(VOTE_RETURN_STAGES, last),
    }
    assert "PRODUCTION_TRAFFIC_SHIFT" not in asked, "Lambda's trouble would keep users on green"
    for hook in list_lifecycle_hooks(by_ecs):
        assert hook["TimeoutConfiguration"]["Action"] == "ROLLBACK"
        assert hook["TimeoutConfiguration"]["TimeoutInMinutes"] >= 60


def test_bake_time_and_hook_timeouts_fit_cloudformations_33_hour_limit(by_ecs: Template) -> None:
    """CloudFormation reportedly counts each hook's timeout (docs/reference/troubleshooting.md)."""
    configuration = by_ecs.one("AWS::ECS::Service")["DeploymentConfiguration"]
    assert configuration["Strategy"] == "BLUE_GREEN", "steps of the traffic would count too"
    timeouts = sum(
        hook["TimeoutConfiguration"]["TimeoutInMinutes"] for hook in list_lifecycle_hooks(by_ecs)
    )
    assert configuration["BakeTimeInMinutes"] + timeouts <= 33 * 60


def test_functions_and_state_machines_are_created_before_the_ecs_service() -> None:
    """ECS invokes the hooks when it creates the service, and fails if they don't respond."""
    (stack,) = (
        document
        for document in read_stack_templates(synthesized(ETCD, BY_ECS)).values()
        if "AWS::ECS::Service" in {each["Type"] for each in document["Resources"].values()}
    )
    resources = stack["Resources"]
    (service,) = (one for one in resources.values() if one["Type"] == "AWS::ECS::Service")
    needed = ("AWS::Lambda::Function", "AWS::StepFunctions::StateMachine")
    there = {name for name, one in resources.items() if one["Type"] in needed}
    there = {name for name in there if "KeepRevision" not in name and "UpdateCheck" not in name}
    assert len(there) == 39  # 36 functions and 3 state machines
    assert there <= set(service["DependsOn"])


def test_each_listener_has_a_weighted_rule_for_ecs_that_starts_on_blue(by_ecs: Template) -> None:
    (balancer,) = by_ecs.one("AWS::ECS::Service")["LoadBalancers"]
    advanced, names = balancer["AdvancedConfiguration"], index_target_groups(by_ecs)
    rules = by_ecs.of("AWS::ElasticLoadBalancingV2::ListenerRule")
    used = {by_ecs.target(advanced[key]) for key in ("ProductionListenerRule", "TestListenerRule")}
    assert used == set(rules)
    assert len({by_ecs.target(rule["ListenerArn"]) for rule in rules.values()}) == 2
    for rule in rules.values():
        (action,) = rule["Actions"]
        weights = {
            by_ecs.target(each["TargetGroupArn"]): each["Weight"]
            for each in action["ForwardConfig"]["TargetGroups"]
        }
        assert weights == {names["sample-blue"]: 100, names["sample-green"]: 0}
    assert "TargetGroupFullName" in by_ecs.text(balancer["TargetGroupArn"])


@pytest.mark.extended
def test_rule_on_an_adopted_listener_matches_only_the_services_host() -> None:
    """Other services may use the listener, too."""
    described, template = load(ADOPT), Template(merge_stacks(synthesized(ADOPT, BY_ECS)))
    rules = {
        template.text(rule["ListenerArn"]): rule
        for rule in template.of("AWS::ElasticLoadBalancingV2::ListenerRule").values()
    }
    (production,) = rules.pop(described.adopt.production_listener)["Conditions"]
    assert production == {"Field": "host-header", "Values": [described.load_balancer.host]}
    (test,) = rules.values()
    assert test["Conditions"] == [{"Field": "path-pattern", "Values": ["/*"]}]


@pytest.mark.extended
def test_changing_the_traffic_shift_or_bake_time_leaves_the_ecs_service_unchanged(
    by_ecs: Template,
) -> None:
    """On any update, CloudFormation would resend the task definition and deploy its latest
    revision."""
    slowly = Template(merge_stacks(synthesized(ETCD, {**BY_ECS, **SLOW_CANARY})))
    assert slowly.one("AWS::ECS::Service") == by_ecs.one("AWS::ECS::Service")


def test_alarms_and_the_circuit_breaker_are_configured_to_roll_back(by_ecs: Template) -> None:
    configuration = by_ecs.one("AWS::ECS::Service")["DeploymentConfiguration"]
    watched = {by_ecs.target(name) for name in configuration["Alarms"].pop("AlarmNames")}
    alarms = by_ecs.of("AWS::CloudWatch::Alarm")
    assert len(watched) == 6  # latency, 5xx errors and unhealthy hosts, for each target group
    assert {list_alarm_metrics(alarms[name])[0]["Namespace"] for name in watched} == {
        "AWS/ApplicationELB"
    }
    # quorumshift enables the alarms for each deployment. They mustn't fail the service's creation.
    assert configuration["Alarms"] == {"Enable": False, "Rollback": True}
    assert configuration["DeploymentCircuitBreaker"] == {"Enable": True, "Rollback": True}


@pytest.mark.extended
def test_both_engines_monitor_the_custom_alarms_in_the_configuration() -> None:
    by_ecs, by_codedeploy = (
        Template(merge_stacks(synthesized(ETCD, changed)))
        for changed in ({**BY_ECS, **CUSTOM_ALARMS_AND_CHECKS}, CUSTOM_ALARMS_AND_CHECKS)
    )
    configuration = by_ecs.one("AWS::ECS::Service")["DeploymentConfiguration"]
    assert "orders-errors" in configuration["Alarms"]["AlarmNames"]
    group = by_codedeploy.one("AWS::CodeDeploy::DeploymentGroup")
    assert {"Name": "orders-errors"} in group["AlarmConfiguration"]["Alarms"]


def test_last_hook_runs_in_the_vpc_and_may_list_tasks_and_start_a_handover(
    by_ecs: Template,
) -> None:
    """The hook has to find out which nodes are voters."""
    found = index_functions_by_name(by_ecs)
    assert "VpcConfig" in found[NAMES.function("AfterAllowTraffic")]
    role = by_ecs.target(found[NAMES.function("AfterAllowTraffic")]["Role"])
    granted = by_ecs.granted(role)
    assert {"ecs:ListTasks", "states:StartExecution", "ecs:ListServiceDeployments"} <= set(granted)
    assert "lambda:InvokeFunction" not in granted


def index_pass_role_grants(template: Template) -> dict[tuple[str, str], Any]:
    """Map ``(role, AWS service)`` to the roles that the role may pass to that service."""
    return {
        (name, statement["Condition"]["StringEquals"]["iam:PassedToService"]): statement["Resource"]
        for name, statement in template.statements()
        if statement["Action"] == "iam:PassRole"
    }


def get_role_id(template: Template, state: str) -> str:
    return template.target(index_functions_by_name(template)[NAMES.function(state)]["Role"])


def test_only_create_deployment_may_pass_roles_to_ecs_itself(by_ecs: Template) -> None:
    may = {
        name for name, service in index_pass_role_grants(by_ecs) if service == "ecs.amazonaws.com"
    }
    assert may == {get_role_id(by_ecs, "CreateDeployment")}


def test_only_functions_that_deploy_or_register_revisions_may_pass_the_task_roles(
    by_ecs: Template,
) -> None:
    """UpdateService with a task definition requires ``iam:PassRole`` for the task's roles.

    The ``KeepRevision`` custom resource registers a copy of the serving revision.
    """
    may = {
        name: roles
        for (name, to), roles in index_pass_role_grants(by_ecs).items()
        if to != "ecs.amazonaws.com"
    }
    starts, registers = (
        get_role_id(by_ecs, one) for one in ("CreateDeployment", "RegisterTaskDefinition")
    )
    (copies,) = (name for name in may if "KeepRevision" in name)
    assert may == dict.fromkeys((starts, registers, copies), may[registers])


@pytest.mark.extended
def test_auto_scaling_target_and_policies_are_created_with_the_ecs_engine(
    template: Template,
) -> None:
    document = read_stack_templates(synthesized(ETCD, {**BY_ECS, **SCALING}))["sample-deployment"]
    made = Template({**document, "Outputs": {}})
    target = made.one("AWS::ApplicationAutoScaling::ScalableTarget")
    assert target["ResourceId"] == "service/sample-cluster/sample"
    assert (target["MinCapacity"], target["MaxCapacity"]) == (3, 9)  # the defaults
    assert len(made.of("AWS::ApplicationAutoScaling::ScalingPolicy")) == 2  # CPU and memory


def test_keep_revision_resource_runs_before_any_update_of_the_ecs_service(by_ecs: Template) -> None:
    """``KeepRevision`` makes a copy of the serving revision the latest, so a stack update doesn't
    change what runs. It repeats the service's properties, so it's updated whenever they change."""
    ((name, service),) = by_ecs.of("AWS::ECS::Service").items()
    (keeper,) = (one for one in by_ecs.resources[name]["DependsOn"] if "KeepRevision" in one)
    watched = by_ecs.resources[keeper]["Properties"]["ServiceProperties"]
    assert set(map(str.lower, watched)) == set(map(str.lower, service))
    assert watched["desiredCount"] == service["DesiredCount"]
    assert service["TaskDefinition"] == "sample"


def test_stacks_task_definition_is_tagged_with_its_image_tag(by_ecs: Template) -> None:
    tags = by_ecs.one("AWS::ECS::TaskDefinition")["Tags"]
    assert {"Key": "quorumshift:image-tag", "Value": "v1"} in tags  # the sample's service.image_tag
