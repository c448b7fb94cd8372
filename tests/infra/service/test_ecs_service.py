"""Tests the ECS cluster, task definition and service, and that the template can't undo a
deployment.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
``snaketron`` is the template for SnakeTron, the example of a production service. ``adopting`` is
the template for ``examples/adopt``, which uses an existing network and load balancer. A template's
``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's allowed
actions to their resources (see ``tests/infra/template.py``).

The sample's names, sizes and ports come from ``tests/testdata/own_supervisor.toml``. Its health
check timings are the defaults.
"""

import pytest

from quorumshift.domain.handover.steps import DEPARTURE_SECONDS
from quorumshift.domain.request.provenance import RECORD_LABEL
from tests.infra.template import Template, as_list, merge_stacks
from tests.synthesized import CREATED_ROLLING, ETCD, OTHER_IMAGES, SECURED, SMALLEST, synthesized


def test_code_deploy_controls_the_service(template: Template) -> None:
    service = template.one("AWS::ECS::Service")
    assert service["DeploymentController"] == {"Type": "CODE_DEPLOY"}
    assert service["DesiredCount"] == 3
    assert service["ServiceName"] == "sample"


def test_service_sets_a_capacity_provider_strategy_instead_of_a_launch_type(
    template: Template,
) -> None:
    service = template.one("AWS::ECS::Service")
    assert service["CapacityProviderStrategy"] == [{"CapacityProvider": "FARGATE", "Weight": 1}]
    assert "LaunchType" not in service
    providers = template.one("AWS::ECS::ClusterCapacityProviderAssociations")
    assert providers["CapacityProviders"] == ["FARGATE", "FARGATE_SPOT"]


def test_service_is_deleted_before_the_clusters_capacity_providers(
    template: Template,
) -> None:
    """Otherwise AWS refuses to delete the stack: "The specified capacity provider is in use"."""
    (service,) = template.of("AWS::ECS::Service")
    (providers,) = template.of("AWS::ECS::ClusterCapacityProviderAssociations")
    assert providers in template.resources[service]["DependsOn"]


def test_on_demand_base_runs_three_tasks_on_fargate_and_the_rest_on_spot(
    adopting: Template,
) -> None:
    """``adopting`` sets ``service.on_demand_base = 3``."""
    assert adopting.one("AWS::ECS::Service")["CapacityProviderStrategy"] == [
        {"CapacityProvider": "FARGATE", "Base": 3, "Weight": 0},
        {"CapacityProvider": "FARGATE_SPOT", "Weight": 100},
    ]


@pytest.mark.parametrize("which", ["template", "snaketron", "adopting"])
def test_zone_rebalancing_and_a_long_enough_stop_timeout_are_set_explicitly(
    which: str, request: pytest.FixtureRequest
) -> None:
    """Both affect voters, so they mustn't depend on AWS's defaults."""
    template: Template = request.getfixturevalue(which)
    assert template.one("AWS::ECS::Service")["AvailabilityZoneRebalancing"] == "ENABLED"
    for container in template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]:
        assert container["StopTimeout"] >= DEPARTURE_SECONDS


def test_a_new_revision_does_not_change_the_service(template: Template) -> None:
    # ECS refuses a new task definition for a CODE_DEPLOY service, so the template names the
    # family and never a revision.
    assert template.one("AWS::ECS::Service")["TaskDefinition"] == "sample"


def test_tasks_run_in_private_subnets_of_three_zones(template: Template) -> None:
    service = template.one("AWS::ECS::Service")
    network = service["NetworkConfiguration"]["AwsvpcConfiguration"]
    assert network["AssignPublicIp"] == "DISABLED"
    subnets = template.of("AWS::EC2::Subnet")
    zones = {str(subnets[template.target(each)]["AvailabilityZone"]) for each in network["Subnets"]}
    assert len(zones) == 3


def test_stack_record_refers_to_the_stacks_revision_and_is_not_retained(template: Template) -> None:
    """The stack record is an extra task definition whose Docker label holds that revision's ARN."""
    (definition,) = template.of("AWS::ECS::TaskDefinition")
    (record,) = (one for name, one in template.resources.items() if "StackRecord" in name)
    (container,) = record["Properties"]["ContainerDefinitions"]
    assert record["Properties"]["Family"] == "stack-record-sample"
    assert container["DockerLabels"][RECORD_LABEL] == {"Ref": definition}
    assert record.keys().isdisjoint({"DeletionPolicy", "UpdateReplacePolicy"})


def test_task_definition_has_the_configured_size_image_ports_and_health_check(
    template: Template,
) -> None:
    definition = template.one("AWS::ECS::TaskDefinition")
    (container,) = definition["ContainerDefinitions"]
    assert (definition["Family"], definition["Cpu"], definition["Memory"]) == (
        "sample",
        "256",
        "512",
    )
    assert container["Name"] == "app"
    assert template.text(container["Image"]) == (
        "123456789012.dkr.ecr.us-east-1.amazonaws.com/sample:v1"
    )
    assert [each["ContainerPort"] for each in container["PortMappings"]] == [8080, 2379, 2380]
    assert container["StopTimeout"] == 30
    assert "HealthCheck" not in container  # the image needs neither a shell nor curl


@pytest.mark.extended
def test_the_container_requests_the_health_path_if_no_target_group_does() -> None:
    template = Template(merge_stacks(synthesized(SMALLEST, CREATED_ROLLING)))
    (container,) = template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    assert container["HealthCheck"] == {
        "Command": ["CMD-SHELL", "curl -f http://localhost:8080/health || exit 1"],
        "Interval": 30,
        "Timeout": 5,
        "Retries": 3,
        "StartPeriod": 60,
    }


@pytest.mark.extended
def test_the_target_groups_request_a_health_path_with_its_query_string() -> None:
    template = Template(merge_stacks(synthesized(ETCD, SECURED)))
    path = "/health?serializable=true&exclude=NOSPACE"  # service.health_path in SECURED
    groups = template.of("AWS::ElasticLoadBalancingV2::TargetGroup").values()
    assert {each["HealthCheckPath"] for each in groups} == {path}


def test_secrets_come_from_secrets_manager_and_never_as_plain_variables(
    template: Template,
) -> None:
    (container,) = template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    plain = {each["Name"] for each in container["Environment"]}
    secret = {each["Name"]: template.target(each["ValueFrom"]) for each in container["Secrets"]}
    assert set(secret) == {"SAMPLE_API_TOKEN"}
    assert not plain & set(secret)
    resource = template.of("AWS::SecretsManager::Secret")[secret["SAMPLE_API_TOKEN"]]
    assert resource["Name"] == "sample/api-token"
    assert "GenerateSecretString" in resource
    assert "SecretString" not in resource
    for function in template.of("AWS::Lambda::Function").values():
        assert secret["SAMPLE_API_TOKEN"] not in str(function)


@pytest.mark.extended
@pytest.mark.parametrize(
    "verb", ["BatchCheckLayerAvailability", "BatchGetImage", "GetDownloadUrlForLayer"]
)
def test_tasks_may_pull_from_their_own_and_every_allowed_ecr_repository(verb: str) -> None:
    """``OTHER_IMAGES`` lists the last two repositories in ``images.allow``."""
    template = Template(merge_stacks(synthesized(ETCD, OTHER_IMAGES)))
    role = template.target(template.one("AWS::ECS::TaskDefinition")["ExecutionRoleArn"])
    assert {
        template.text(resource)
        for policy in template.of("AWS::IAM::Policy").values()
        if policy["Roles"] == [{"Ref": role}]
        for statement in policy["PolicyDocument"]["Statement"]
        if f"ecr:{verb}" in as_list(statement["Action"])
        for resource in as_list(statement["Resource"])
    } == {
        "arn:aws:ecr:us-east-1:123456789012:repository/sample",
        "arn:aws:ecr:eu-west-1:210987654321:repository/built",
        "arn:aws:ecr:us-east-1:123456789012:repository/team/*",
    }
