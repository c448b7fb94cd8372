"""Tests complete ECS-native blue/green deployments, and how the ECS API describes them.

``service.at`` waits for a lifecycle stage, and ``service.end`` for a final status (SUCCESSFUL by
default). ``service.weights`` reads a listener rule's (blue, green) weights, and ``service.weigh``
sets them. ``service.stage`` is the underlying ECS service with its load balancer.

The service has one task. While that task is protected, a deployment waits in CLEAN_UP.
"""

import json
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.testing.resources import make_role
from awsstage.testing.service import until
from awsstage.testing.service_deployments import (
    TrafficShiftingService,
    prepare_shifting_service,
    service,
)

pytestmark = pytest.mark.slow

__all__ = ["service"]

STAGES = [
    "PRE_SCALE_UP",
    "SCALE_UP",
    "POST_SCALE_UP",
    "TEST_TRAFFIC_SHIFT",
    "POST_TEST_TRAFFIC_SHIFT",
    "PRE_PRODUCTION_TRAFFIC_SHIFT",
    "PRODUCTION_TRAFFIC_SHIFT",
    "POST_PRODUCTION_TRAFFIC_SHIFT",
    "BAKE_TIME",
    "CLEAN_UP",
]


def test_the_new_revision_takes_the_traffic_and_after_the_bake_the_old_tasks_end(
    service: TrafficShiftingService,
) -> None:
    name, before = service.stage.name, service.stage.described()
    (old,) = service.stage.tasks()
    rested = service.weights(service.production)
    assert sorted(rested) == [0, 100]
    service.stage.protect([old["taskArn"]])
    deployment = service.deploy()
    held = service.at(deployment, "CLEAN_UP")
    assert held["status"] == "IN_PROGRESS"
    assert service.weights(service.production) == rested[::-1]
    assert service.weights(service.test) == rested[::-1]
    (source,), target = held["sourceServiceRevisions"], held["targetServiceRevision"]
    assert (source["runningTaskCount"], target["runningTaskCount"]) == (1, 1)
    assert source["requestedProductionTrafficWeight"] == 0
    assert target["requestedProductionTrafficWeight"] == 100
    assert target["requestedTestTrafficWeight"] == 100
    (green,) = service.tasks(target["arn"])
    during = service.stage.described()
    assert [one["status"] for one in during["deployments"]] == ["PRIMARY", "ACTIVE"]
    assert during["deployments"][0]["rolloutState"] == "IN_PROGRESS"
    assert during["taskDefinition"] != before["taskDefinition"]

    service.stage.protect([old["taskArn"]], on=False)
    ended = service.end(deployment)
    assert service.stages(deployment) == STAGES
    assert ended["finishedAt"] >= ended["startedAt"] >= ended["createdAt"]
    (left,) = service.stage.tasks()
    assert left["taskArn"] == green["taskArn"] != old["taskArn"]
    service.ecs.get_waiter("services_stable").wait(cluster=name, services=[name])

    assert_deployment_is_listed_first(service, deployment, target)

    found = service.ecs.describe_service_revisions(
        serviceRevisionArns=[source["arn"], target["arn"], f"{target['arn']}0"]
    )
    blue, new = found["serviceRevisions"]
    assert found["failures"][0]["reason"] == "MISSING"
    assert (blue["taskDefinition"], new["taskDefinition"]) == (
        before["taskDefinition"],
        during["taskDefinition"],
    )
    groups = [
        one["resolvedConfiguration"]["loadBalancers"][0]["targetGroupArn"] for one in (blue, new)
    ]
    assert sorted(groups) == sorted([service.stage.blue, service.stage.green])


def assert_deployment_is_listed_first(
    service: TrafficShiftingService, deployment: str, target: dict[str, Any]
) -> None:
    name = service.stage.name
    listed = service.ecs.list_service_deployments(service=name, cluster=name, maxResults=1)
    (newest,) = listed["serviceDeployments"]
    assert newest["serviceDeploymentArn"] == deployment
    assert newest["targetServiceRevisionArn"] == target["arn"]
    older = service.ecs.list_service_deployments(
        service=name,
        cluster=name,
        createdAt={"before": newest["createdAt"]},
        status=["SUCCESSFUL"],
    )["serviceDeployments"]
    assert deployment not in [summary["serviceDeploymentArn"] for summary in older]
    assert older


def test_a_service_moves_from_codedeploy_to_ecs_and_not_back(
    world: World, role: str, service: TrafficShiftingService
) -> None:
    """ECS takes over the listeners' default rules, whose weights CodeDeploy controlled."""
    moving = prepare_shifting_service(world, service.stage.engine, role)
    stage = moving.stage
    for rule in (moving.production, moving.test):
        stage.elb.delete_rule(RuleArn=rule)
    moving.production, moving.test = (
        stage.elb.describe_rules(ListenerArn=listener)["Rules"][0]["RuleArn"]
        for listener in (stage.production, stage.test)
    )
    both = [
        {"TargetGroupArn": stage.blue, "Weight": 1},
        {"TargetGroupArn": stage.green, "Weight": 0},
    ]
    action = {"Type": "forward", "ForwardConfig": {"TargetGroups": both}}
    stage.elb.modify_listener(ListenerArn=stage.production, DefaultActions=[action])
    stage.create()
    stage.steady()
    (old,) = stage.tasks()
    with pytest.raises(ClientError, match="advancedConfiguration"):
        moving.update(
            deploymentController={"type": "ECS"},
            deploymentConfiguration={"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0},
        )
    first = moving.update(
        deploymentController={"type": "ECS"},
        deploymentConfiguration={"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 0},
        loadBalancers=[moving.balancer()],
    )
    moving.end(first)
    assert moving.weights(moving.production) == moving.weights(moving.test) == (0, 100)
    (new,) = stage.tasks()
    assert new["taskArn"] != old["taskArn"]
    assert new["taskDefinitionArn"] == old["taskDefinitionArn"]
    assert not stage.described().get("taskSets")
    with pytest.raises(ClientError, match="from ECS to CODE_DEPLOY"):
        moving.update(deploymentController={"type": "CODE_DEPLOY"})
    last = moving.deploy(bakeTimeInMinutes=1440)
    moving.at(last, "BAKE_TIME")
    stage.end()  # deletes the service and its deployments
    found = service.ecs.describe_service_deployments(serviceDeploymentArns=[first, last])
    assert [failure["reason"] for failure in found["failures"]] == ["MISSING"] * 2


def test_cloudformation_creates_a_service_with_a_linear_strategy(
    world: World, role: str, service: TrafficShiftingService
) -> None:
    stage = (made := prepare_shifting_service(world, service.stage.engine, role)).stage
    properties = {
        "ServiceName": stage.name,
        "Cluster": stage.name,
        "DesiredCount": 0,
        "LaunchType": "FARGATE",
        "TaskDefinition": stage.definition(),
        "DeploymentController": {"Type": "ECS"},
        "DeploymentConfiguration": {
            "Strategy": "LINEAR",
            "LinearConfiguration": {"StepPercent": 50, "StepBakeTimeInMinutes": 0},
            "BakeTimeInMinutes": "1",
        },
        "NetworkConfiguration": stage.network,
        "LoadBalancers": [made.balancer()],
    }
    resources = {"Service": {"Type": "AWS::ECS::Service", "Properties": properties}}
    world.client("cloudformation").create_stack(
        StackName=stage.name, TemplateBody=json.dumps({"Resources": resources})
    )
    made.end(stage.described()["currentServiceDeployment"])
    assert made.weights(made.production) == (0, 100)
    stage.end()


def test_a_deployment_fails_if_no_listener_rule_includes_the_green_target_group(
    world: World, role: str, service: TrafficShiftingService
) -> None:
    made = prepare_shifting_service(world, service.stage.engine, role)
    stage = made.stage
    for rule in (made.production, made.test):
        only_blue = {"Type": "forward", "TargetGroupArn": stage.blue}
        stage.elb.modify_rule(RuleArn=rule, Actions=[only_blue])
    ended = made.end(made.create(), "ROLLBACK_FAILED")
    assert f"{stage.green} is not associated with either" in ended["rollback"]["reason"]
    stage.end()


def test_a_role_without_modify_rule_permission_causes_a_rollback(
    service: TrafficShiftingService,
) -> None:
    weights = service.weights(service.production)
    role = make_role(service.stage.world, "elasticloadbalancing:Describe*")
    ended = service.end(
        service.update(loadBalancers=[service.balancer(roleArn=role)]), "ROLLBACK_SUCCESSFUL"
    )
    assert "TEST_TRAFFIC_SHIFT lifecycle hook(s) failed. User: " in ended["statusReason"]
    assert "not authorized to perform: elasticloadbalancing:ModifyRule" in ended["statusReason"]
    assert service.weights(service.production) == weights


def test_a_deployment_without_a_load_balancer_still_runs_every_stage(
    world: World, role: str, service: TrafficShiftingService
) -> None:
    headless = prepare_shifting_service(world, service.stage.engine, role)
    headless.end(headless.create(loadBalancers=[], desiredCount=0))
    deployment = headless.deploy()
    assert headless.end(deployment)["lifecycleStage"] == "CLEAN_UP"
    assert headless.stages(deployment) == STAGES
    headless.stage.end()


def test_an_update_without_a_new_revision_starts_no_deployment_unless_forced(
    service: TrafficShiftingService,
) -> None:
    described = service.stage.described()
    last = described["currentServiceDeployment"]
    assert service.update(taskDefinition=described["taskDefinition"]) == last
    assert service.update(desiredCount=1) == last
    forced = service.update(forceNewDeployment=True)
    assert forced != last
    service.end(forced)


def test_externally_swapped_weights_put_old_and_new_tasks_in_the_same_target_group(
    service: TrafficShiftingService,
) -> None:
    """ECS does not notice: https://github.com/aws/aws-cdk/issues/36649."""
    (old,) = service.stage.tasks()
    blue, green = service.weights(service.production)
    service.weigh(service.production, green, blue)
    service.stage.protect([old["taskArn"]])
    deployment = service.deploy()
    service.at(deployment, "CLEAN_UP")
    together = service.stage.blue if blue else service.stage.green
    health = service.stage.elb.describe_target_health(TargetGroupArn=together)
    assert len(health["TargetHealthDescriptions"]) == 2
    service.stage.protect([old["taskArn"]], on=False)
    service.end(deployment)
    assert old["taskArn"] not in [task["taskArn"] for task in service.stage.tasks()]


def test_a_production_rule_that_splits_its_traffic_causes_a_rollback(
    service: TrafficShiftingService,
) -> None:
    before, weights = service.stage.described(), service.weights(service.production)
    (task,) = service.stage.tasks()
    service.weigh(service.production, 50, 50)
    ended = service.end(service.deploy(), "ROLLBACK_SUCCESSFUL")
    assert "should have exactly one target group serving traffic" in ended["statusReason"]
    assert ended["rollback"]["reason"] == ended["statusReason"]
    assert ended["rollback"]["serviceRevisionArn"] == ended["sourceServiceRevisions"][0]["arn"]
    until(lambda: len(service.stage.described()["deployments"]) == 1)
    assert service.stage.described()["taskDefinition"] == before["taskDefinition"]
    assert [one["taskArn"] for one in service.stage.tasks()] == [task["taskArn"]]
    service.weigh(service.production, *weights)


@pytest.mark.parametrize(
    ("advanced", "message"),
    [
        ({"productionListenerRule": "arn:aws:x:listener/app"}, "invalid ARN format"),
        ({"testListenerRule": "production"}, "both production and test"),
    ],
)
def test_an_invalid_rule_arn_or_the_same_rule_for_production_and_test_is_refused(
    service: TrafficShiftingService, advanced: dict[str, str], message: str
) -> None:
    same = {name: service.production for name, value in advanced.items() if value == "production"}
    with pytest.raises(ClientError, match=message):
        service.update(loadBalancers=[service.balancer(**advanced | same)])


def test_blue_green_requires_a_bake_time_of_at_most_1440_minutes(
    service: TrafficShiftingService,
) -> None:
    refused: tuple[tuple[dict[str, Any], str], ...] = (
        ({"strategy": "BLUE_GREEN", "bakeTimeInMinutes": 1441}, "between 0 and 1440"),
        ({"strategy": "BLUE_GREEN"}, "bakeTimeInMinutes"),
    )
    for configuration, message in refused:
        with pytest.raises(ClientError, match=message):
            service.update(deploymentConfiguration=configuration)


def test_a_stack_that_changes_the_service_deploys_the_newest_revision(
    service: TrafficShiftingService,
) -> None:
    """CloudFormation sends all properties when one differs (its issue 1529)."""
    world, name = service.stage.world, f"stacked-{service.stage.name}"
    client, found = world.client("cloudformation"), service.stage.ecs
    template = build_service_template(name, service)
    client.create_stack(StackName=name, TemplateBody=json.dumps(template))
    definition, wanted = template["Resources"]["Definition"], template["Resources"]["Service"]
    definition["Properties"]["Memory"] = "1024"
    client.update_stack(StackName=name, TemplateBody=json.dumps(template))
    assert len(list_deployments(found, name)) == 1  # the family's name is the same
    wanted["Properties"]["HealthCheckGracePeriodSeconds"] = 90
    client.update_stack(StackName=name, TemplateBody=json.dumps(template))
    newest, _ = list_deployments(found, name)
    (revision,) = found.describe_service_revisions(
        serviceRevisionArns=[newest["targetServiceRevisionArn"]]
    )["serviceRevisions"]
    assert revision["taskDefinition"].endswith(f"/{name}:2")
    until(lambda: list_deployments(found, name)[0]["status"] == "SUCCESSFUL")
    found.delete_service(cluster=service.stage.name, service=name, force=True)


def test_a_stack_cannot_update_a_service_that_codedeploy_controls(
    service: TrafficShiftingService,
) -> None:
    client, name = service.stage.world.client("cloudformation"), f"owned-{service.stage.name}"
    template = build_service_template(name, service)
    properties = template["Resources"]["Service"]["Properties"]
    properties["DeploymentController"] = {"Type": "CODE_DEPLOY"}
    del properties["DeploymentConfiguration"]
    client.create_stack(StackName=name, TemplateBody=json.dumps(template))
    properties["HealthCheckGracePeriodSeconds"] = 90
    for _ in range(2):  # the failed update changes nothing, so a retry fails in the same way
        with pytest.raises(ClientError, match="on services with a CODE_DEPLOY deployment"):
            client.update_stack(StackName=name, TemplateBody=json.dumps(template))
    service.stage.ecs.delete_service(cluster=service.stage.name, service=name, force=True)


def build_service_template(name: str, service: TrafficShiftingService) -> dict[str, Any]:
    """Return a template for a service with no tasks."""
    definition = {
        "Family": name,
        "Cpu": "256",
        "Memory": "512",
        "NetworkMode": "awsvpc",
        "ContainerDefinitions": [{"Name": "app", "Image": "none"}],
    }
    network = service.stage.network["awsvpcConfiguration"]
    properties = {
        "ServiceName": name,
        "Cluster": service.stage.name,
        "TaskDefinition": name,
        "DesiredCount": 0,
        "LaunchType": "FARGATE",
        "DeploymentController": {"Type": "ECS"},
        "DeploymentConfiguration": {"Strategy": "BLUE_GREEN", "BakeTimeInMinutes": 0},
        "HealthCheckGracePeriodSeconds": 60,
        "NetworkConfiguration": {"AwsvpcConfiguration": network},
    }
    return {
        "Resources": {
            "Definition": {
                "Type": "AWS::ECS::TaskDefinition",
                "Properties": definition,
                "UpdateReplacePolicy": "Retain",
            },
            "Service": {
                "Type": "AWS::ECS::Service",
                "Properties": properties,
                "DependsOn": ["Definition"],
            },
        }
    }


def list_deployments(ecs: Any, name: str) -> list[dict[str, Any]]:
    """Return a service's deployments, newest first."""
    cluster = name.partition("-")[2]
    response = ecs.list_service_deployments(cluster=cluster, service=name)
    return list(response["serviceDeployments"])
