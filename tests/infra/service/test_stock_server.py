"""Tests the settings for running an unmodified (*stock*) server, with both blue/green engines.

They include Cloud Map, an internal load balancer, ARM64 and a KMS key. ``keys`` holds the settings
(see ``tests/synthesized.py``), and ``stock`` is the resulting template.

The ports are 8080 (service), 9090 (test listener), 80 (HTTPS redirect), 2379 and 2380 (etcd's
clients and peers), and 2381 (recovery).
"""

import json

import pytest

from tests.infra.service.resources import index_ingress_sources
from tests.infra.template import Template, merge_stacks
from tests.synthesized import SMALLEST, STOCK, STOCK_BY_ECS, synthesized

pytestmark = pytest.mark.extended

CLUSTER = "arn:aws:ecs:us-east-1:123456789012:{kind}/{name}-cluster"


@pytest.fixture(scope="module", params=[STOCK, STOCK_BY_ECS], ids=["codedeploy", "ecs"])
def keys(request):
    return request.param


@pytest.fixture(scope="module")
def stock(keys):
    return Template(merge_stacks(synthesized(SMALLEST, keys)))


def test_the_tasks_register_in_cloud_map(stock, keys):
    assert stock.one("AWS::ServiceDiscovery::PrivateDnsNamespace")["Name"] == "shop.internal"
    ((name, registry),) = stock.of("AWS::ServiceDiscovery::Service").items()
    assert registry["Name"] == keys["service.name"]
    assert registry["DnsConfig"]["DnsRecords"] == [{"TTL": 10, "Type": "A"}]
    assert registry["HealthCheckCustomConfig"] == {"FailureThreshold": 1}
    registries = stock.one("AWS::ECS::Service")["ServiceRegistries"]
    assert registries == [{"RegistryArn": {"Fn::GetAtt": [name, "Arn"]}}]
    assert stock.outputs["PeersName"]["Value"] == f"{keys['service.name']}.shop.internal"


def test_task_definition_has_the_configured_disk_commands_and_launcher_variables(stock, keys):
    definition = stock.one("AWS::ECS::TaskDefinition")
    assert definition["EphemeralStorage"] == {"SizeInGiB": 50}
    assert definition["RuntimePlatform"]["CpuArchitecture"] == "ARM64"
    (container,) = definition["ContainerDefinitions"]
    assert container["Command"] == ["--log-level", "warn"]
    assert container["HealthCheck"]["Command"] == ["CMD", "/launcher", "health"]
    variables = {one["Name"]: one["Value"] for one in container["Environment"]}
    assert variables.items() >= {
        ("QUORUMSHIFT_PEERS", f"{keys['service.name']}.shop.internal"),
        ("QUORUMSHIFT_SERVICE_PORT", "8080"),
        ("QUORUMSHIFT_RAFT_PORT", "2379"),
        ("QUORUMSHIFT_PEER_PORT", "2380"),
        ("QUORUMSHIFT_BOOTSTRAP_PORT", str(keys["raft.bootstrap_port"])),
        ("QUORUMSHIFT_STOP_SECONDS", str(container["StopTimeout"])),
    }


def test_the_image_is_built_on_arm(stock):
    environment = stock.one("AWS::CodeBuild::Project")["Environment"]
    assert (environment["Type"], environment["PrivilegedMode"]) == ("ARM_CONTAINER", True)


def test_a_task_may_list_only_its_own_cluster_and_use_only_its_own_key(stock, keys):
    cluster = CLUSTER.format(kind="cluster", name=keys["service.name"])
    own = {str(one["Action"]): one for name, one in stock.statements() if "TaskRole" in name}
    key = own.pop(str(["kms:Decrypt", "kms:DescribeKey", "kms:Encrypt"]))["Resource"]
    (container,) = stock.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    # The variable's name is set in service.kms_key_variable.
    assert {"Name": "SEAL_KEY", "Value": key} in container["Environment"]
    assert stock.resources[stock.target(key)]["DeletionPolicy"] == "RetainExceptOnCreate"
    assert own.keys() == {"ecs:DescribeTasks", "ecs:ListTasks"}
    assert stock.text(own["ecs:ListTasks"]["Condition"]["ArnEquals"]["ecs:cluster"]) == cluster
    tasks = CLUSTER.format(kind="task", name=keys["service.name"])
    assert stock.text(own["ecs:DescribeTasks"]["Resource"]) == f"{tasks}/*"


def test_a_format_3_file_keeps_its_internal_load_balancer_open_to_the_vpc(stock, keys):
    balancer = stock.one("AWS::ElasticLoadBalancingV2::LoadBalancer")
    subnets = stock.one("AWS::ECS::Service")["NetworkConfiguration"]["AwsvpcConfiguration"]
    assert (balancer["Scheme"], balancer["Subnets"]) == ("internal", subnets["Subnets"])
    ranges = set(keys.get("adopt.vpc_ranges") or [stock.one("AWS::EC2::VPC")["CidrBlock"]])
    ranges |= {"Clients", "Tasks"}
    opened = index_ingress_sources(stock, "Balancer")
    assert opened.pop(9090) == {"Functions"}
    assert opened.pop(8080) == ranges
    assert opened.pop(80, ranges) == ranges
    assert not opened
    assert index_ingress_sources(stock, "Tasks") == {
        8080: {"Balancer", "Functions", *ranges},
        2379: {"Tasks", "Functions"},
        2380: {"Tasks"},
        2381: {"Functions"},
        keys["raft.bootstrap_port"]: {"Functions"},
    }


def test_rehearsal_command_does_not_appear_in_the_template(stock):
    """``rehearsal.command`` is ``./only-rehearsed``."""
    assert "only-rehearsed" not in json.dumps(stock.resources)


def test_grpc_target_groups_accept_any_status_and_the_test_traffic_hook_uses_grpc():
    grpc = Template(merge_stacks(synthesized(SMALLEST, STOCK_BY_ECS)))
    groups = grpc.of("AWS::ElasticLoadBalancingV2::TargetGroup").values()
    assert [(one["ProtocolVersion"], one["HealthCheckPath"], one["Matcher"]) for one in groups] == [
        ("GRPC", "/AWS.ALB/healthcheck", {"GrpcCode": "0-99"})
    ] * 2
    functions = grpc.of("AWS::Lambda::Function").values()
    (hook,) = (one for one in functions if "after-allow-test-traffic" in one["FunctionName"])
    assert hook["Layers"]  # the gRPC libraries
    variables = hook["Environment"]["Variables"]
    assert variables["QUORUMSHIFT_TRIAL_GRPC"] == "True"
    assert variables["QUORUMSHIFT_TRIAL_PATH"] == "/grpc.health.v1.Health/Check"
