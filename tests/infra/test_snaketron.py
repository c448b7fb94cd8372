"""Tests the names, ports, secrets and Lambda layer in the template for the SnakeTron example.

``snaketron`` is that template. SnakeTron is a game server that lists its nodes in PostgreSQL. For
comparison, ``template`` is the CloudFormation template for ``sample``, an etcd service that
CodeDeploy deploys. A template's ``target`` method resolves a reference to a logical ID, and
``granted`` maps a role's allowed actions to their resources (see ``tests/infra/template.py``).

The template is built from the repository's own ``quorumshift.toml``. Its ports are 8080 (service),
3001 (health), 50051 (Raft API) and 50052 (Raft peers).
"""

import json
import zipfile
from pathlib import Path
from typing import Any

import pytest

from infra.packaging.packages import DATABASE_CA
from quorumshift.config.settings import Settings
from quorumshift.function_specs import FUNCTIONS, SPECS
from quorumshift.names import SLACK, Names
from tests.infra.template import Template, as_list

NAMES = Names("snaketron-prod")
DATABASE = "arn:aws:secretsmanager:us-east-1:123456789012:secret:snaketron-prod/database"
READER = "arn:aws:secretsmanager:us-east-1:123456789012:secret:snaketron-prod/reader"


def index_functions_by_name(template: Template) -> dict[str, dict[str, Any]]:
    resources = template.deploying_functions().values()
    return {properties["FunctionName"]: properties for properties in resources}


def get_container(template: Template) -> dict[str, Any]:
    (only,) = template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    return dict(only)


def index_readable_secrets(template: Template) -> dict[str, set[str]]:
    """Map the logical ID of each role or policy to the secrets that it may read."""
    secrets_by_reader: dict[str, set[str]] = {}
    for name, statement in template.statements():
        if "secretsmanager:GetSecretValue" in as_list(statement["Action"]):
            resources = {template.text(resource) for resource in as_list(statement["Resource"])}
            secrets_by_reader.setdefault(name, set()).update(resources)
    return secrets_by_reader


def index_task_ports_by_source(template: Template) -> dict[str, set[int]]:
    """Map each security group's description, without its prefix, to the task ports it may reach."""
    groups = template.of("AWS::EC2::SecurityGroup")
    descriptions = {
        name: group["GroupDescription"].partition(": ")[2] for name, group in groups.items()
    }
    ports_by_source: dict[str, set[int]] = {}
    for rule in template.of("AWS::EC2::SecurityGroupIngress").values():
        if descriptions[template.target(rule["GroupId"])] == "tasks":
            assert rule["FromPort"] == rule["ToPort"]
            source = descriptions[template.target(rule["SourceSecurityGroupId"])]
            ports_by_source.setdefault(source, set()).add(rule["FromPort"])
    return ports_by_source


def test_configured_names_are_used(snaketron: Template) -> None:
    service, group = (
        snaketron.one("AWS::ECS::Service"),
        snaketron.one("AWS::CodeDeploy::DeploymentGroup"),
    )
    assert service["ServiceName"] == "snaketron-prod-game-service"
    assert service["TaskDefinition"] == "snaketron-prod-server"
    assert snaketron.one("AWS::ECS::Cluster")["ClusterName"] == "snaketron-prod-cluster"
    application = snaketron.one("AWS::CodeDeploy::Application")
    assert application["ApplicationName"] == "snaketron-prod-app"
    assert group["DeploymentGroupName"] == "snaketron-prod-ecs-dg"
    assert snaketron.one("AWS::SNS::Topic")["TopicName"] == "snaketron-prod-deployments"
    assert set(index_functions_by_name(snaketron)) == {
        NAMES.function(state) for state in (*FUNCTIONS, SLACK)
    }


def test_permissions_use_the_configured_names(snaketron: Template) -> None:
    role = snaketron.target(
        index_functions_by_name(snaketron)[NAMES.function("CreateDeployment")]["Role"]
    )
    assert snaketron.granted(role)["codedeploy:CreateDeployment"] == [
        "arn:aws:codedeploy:us-east-1:123456789012:deploymentgroup:"
        "snaketron-prod-app/snaketron-prod-ecs-dg"
    ]
    assert snaketron.granted(role)["ecs:DescribeServices"] == [
        "arn:aws:ecs:us-east-1:123456789012:service/"
        "snaketron-prod-cluster/snaketron-prod-game-service"
    ]
    alarms = {each["AlarmName"] for each in snaketron.of("AWS::CloudWatch::Alarm").values()}
    poll = snaketron.target(
        index_functions_by_name(snaketron)[NAMES.function("PollDeployment")]["Role"]
    )
    assert snaketron.granted(poll)["cloudwatch:DescribeAlarms"] == ["*"], "for composite alarms"
    assert len(alarms) == 13  # six for the target groups, and seven that notify the topic
    assert all(alarm.startswith("snaketron-prod-") for alarm in alarms)


def test_service_and_container_have_the_configured_capacity_ports_and_health_check(
    snaketron: Template,
) -> None:
    service = snaketron.one("AWS::ECS::Service")
    assert service["CapacityProviderStrategy"] == [
        {"CapacityProvider": "FARGATE", "Base": 5, "Weight": 0},
        {"CapacityProvider": "FARGATE_SPOT", "Weight": 100},
    ]
    assert service["HealthCheckGracePeriodSeconds"] == 120
    definition, server = snaketron.one("AWS::ECS::TaskDefinition"), get_container(snaketron)
    assert (definition["Cpu"], definition["Memory"]) == ("256", "512")
    assert server["Name"] == "snaketron-server"
    assert [each["ContainerPort"] for each in server["PortMappings"]] == [8080, 3001, 50051, 50052]


def test_target_groups_use_the_health_check_of_the_service(snaketron: Template) -> None:
    for group in snaketron.of("AWS::ElasticLoadBalancingV2::TargetGroup").values():
        assert group["Port"] == 8080
        assert (group["HealthCheckPath"], group["HealthCheckPort"]) == ("/api/health", "3001")
        assert (group["HealthyThresholdCount"], group["UnhealthyThresholdCount"]) == (2, 3)
        assert (group["HealthCheckIntervalSeconds"], group["HealthCheckTimeoutSeconds"]) == (30, 5)
        attributes = {each["Key"]: each["Value"] for each in group["TargetGroupAttributes"]}
        assert attributes["stickiness.lb_cookie.duration_seconds"] == "86400"
        assert attributes["deregistration_delay.timeout_seconds"] == "30"


def test_each_task_port_is_open_only_to_the_security_groups_that_need_it(
    snaketron: Template,
) -> None:
    assert index_task_ports_by_source(snaketron) == {
        "load balancer": {8080, 3001},
        "functions of the deployment": {8080, 3001, 50051},
        "tasks": {50051, 50052},
    }


def test_database_connection_settings_reach_the_container_only_as_secrets(
    snaketron: Template,
) -> None:
    server = get_container(snaketron)
    secrets = {each["Name"]: each["ValueFrom"] for each in server["Secrets"]}
    generated = snaketron.target(secrets.pop("SNAKETRON_JWT_SECRET"))
    assert snaketron.of("AWS::SecretsManager::Secret")[generated]["Name"] == (
        "snaketron-prod/jwt-secret"
    )
    assert {name: snaketron.text(value) for name, value in secrets.items()} == {
        "SNAKETRON_DB_HOST": f"{DATABASE}:host::",
        "SNAKETRON_DB_PORT": f"{DATABASE}:port::",
        "SNAKETRON_DB_USER": f"{DATABASE}:username::",
        "SNAKETRON_DB_PASS": f"{DATABASE}:password::",
        "SNAKETRON_DB_NAME": f"{DATABASE}:dbname::",
    }
    plain = {each["Name"] for each in server["Environment"]}
    assert not [name for name in plain if "DB" in name or "SECRET" in name]


def test_tasks_read_the_database_secret_and_functions_read_only_the_reader_secret(
    snaketron: Template, template: Template
) -> None:
    """Of the functions, only those that connect to nodes may read the reader's credentials."""
    of_service, of_reader = f"{DATABASE}-??????", f"{READER}-??????"
    allowed = {
        name
        for name, resources in index_readable_secrets(snaketron).items()
        if of_reader in resources
    }
    of_functions = {
        snaketron.target(index_functions_by_name(snaketron)[NAMES.function(spec.name)]["Role"])
        for spec in SPECS
        if spec.reaches_nodes
    }
    assert of_functions == allowed
    for name in of_functions:
        assert index_readable_secrets(snaketron)[name] == {of_reader}
    slack = snaketron.target(index_functions_by_name(snaketron)[NAMES.function(SLACK)]["Role"])
    assert index_readable_secrets(snaketron)[slack].isdisjoint({of_service, of_reader})
    (execution,) = index_readable_secrets(snaketron).keys() - of_functions - {slack}
    assert "ExecutionRole" in execution
    (jwt,) = snaketron.of("AWS::SecretsManager::Secret")
    assert index_readable_secrets(snaketron)[execution] == {of_service, f"<{jwt}>"}
    assert len(index_readable_secrets(template)) == 1, (
        "a service that keeps no table has no reader but its tasks"
    )


def test_functions_get_database_settings_only_with_postgres_discovery(
    snaketron: Template, template: Template
) -> None:
    found = index_functions_by_name(snaketron)[NAMES.function("Observe")]["Environment"][
        "Variables"
    ]
    settings = Settings.read({name: snaketron.text(value) for name, value in found.items()})
    assert (settings.dialect, settings.raft_port, settings.raft_peer_port) == (
        "snaketron",
        50051,
        50052,
    )
    assert (settings.discovery, settings.database_secret) == ("postgres", "snaketron-prod/reader")
    assert (settings.database_tls, settings.database_ca) == ("verify-full", DATABASE_CA)
    assert settings.database_region == "us-east-1"
    assert (settings.health_url, settings.trial_path) == (":3001/api/health", "")
    etcd = index_functions_by_name(template)["sample-observe"]["Environment"]["Variables"]
    assert not [name for name in etcd if "DATABASE" in name or "DISCOVERY" in name]


def test_the_functions_of_a_service_that_needs_libraries_have_the_layer(
    snaketron: Template, template: Template, snaketron_assembly: Path
) -> None:
    ((layer, properties),) = snaketron.of("AWS::Lambda::LayerVersion").items()
    assert properties["CompatibleArchitectures"] == ["arm64"]
    for name, function in index_functions_by_name(snaketron).items():
        has = [snaketron.target(each) for each in function.get("Layers", [])]
        assert has == [layer], name
        assert function["Architectures"] == ["arm64"]
        assert function["Runtime"] == "python3.14"
    assets = json.loads((snaketron_assembly / "snaketron-prod-deployment.assets.json").read_text())
    key = properties["Content"]["S3Key"].removesuffix(".zip")
    zipped = snaketron_assembly / assets["files"][key]["source"]["path"]
    assert all(name.startswith("python/") for name in zipfile.ZipFile(zipped).namelist())
    assert not template.of("AWS::Lambda::LayerVersion")
    assert all("Layers" not in each for each in index_functions_by_name(template).values())


@pytest.mark.parametrize("output", ["TasksSecurityGroup", "FunctionsSecurityGroup"])
def test_security_groups_are_stack_outputs_only_for_a_service_with_a_database(
    snaketron: Template, template: Template, output: str
) -> None:
    group = snaketron.target(snaketron.outputs[output]["Value"])
    assert group in snaketron.of("AWS::EC2::SecurityGroup")
    assert output not in template.outputs
