"""Tests who can reach a new service, according to its network stack."""

import re

import pytest

from infra.bundled_node import use_bundled_node
from quorumshift import starter
from quorumshift.config import load
from tests.infra.service.resources import index_ingress_sources
from tests.infra.template import Template, merge_stacks
from tests.synthesized import IDLE_TIMEOUT, LAUNCHED, synthesized

pytestmark = pytest.mark.extended
GROUP = "sg-0123456789abcdef0"
STARTERS = ("etcd", "consul", "nats", "nomad", "vault", "zookeeper")


@pytest.fixture
def synthesize(tmp_path):
    """Return a function that makes a starter's configuration and network template."""
    use_bundled_node()
    from aws_cdk import App
    from aws_cdk.assertions import Template as CdkTemplate

    from infra.network import NetworkStack

    def run(server, engine, overrides=None, without="nothing"):
        text = starter.build_files(server, "orders", engine)[starter.CONFIGURATION].decode()
        file = tmp_path / "quorumshift.toml"
        file.write_text(re.sub(rf"(?m)^({without}) = .*\n", "", text))
        configuration = load(file, overrides)
        stack = NetworkStack(App(outdir=str(tmp_path / "out")), configuration, None)
        return configuration, Template(CdkTemplate.from_stack(stack).to_json())

    return run


def list_open_ranges(template):
    groups = template.of("AWS::EC2::SecurityGroup").values()
    rules = [rule for group in groups for rule in group.get("SecurityGroupIngress", ())]
    rules += template.of("AWS::EC2::SecurityGroupIngress").values()
    return {rule["CidrIp"] for rule in rules if "CidrIp" in rule}


@pytest.mark.parametrize(
    ("server", "engine"), [("etcd", "codedeploy"), *((server, "rolling") for server in STARTERS)]
)
def test_a_starter_admits_its_client_group_to_one_port_and_no_address(synthesize, server, engine):
    configuration, template = synthesize(server, engine)
    assert list_open_ranges(template) == set()
    sources = index_ingress_sources(template, "Tasks")
    assert [port for port in sources if "Clients" in sources[port]] == [configuration.service.port]
    assert "Clients" in template.target(template.outputs["ClientSecurityGroup"]["Value"])


def test_an_open_etcd_without_the_internal_key_admits_only_its_clients(synthesize):
    _, template = synthesize("etcd", "codedeploy", without="internal|secure")
    assert index_ingress_sources(template, "Balancer") == {
        2379: {"Clients", "Tasks"},
        9090: {"Functions"},
    }


def test_the_load_balancer_of_a_secure_etcd_admits_no_client(synthesize):
    _, template = synthesize("etcd", "codedeploy", {"raft.secure": True})
    assert index_ingress_sources(template, "Balancer") == {9090: {"Functions"}}


def test_listed_clients_reach_the_listener_and_the_client_port(synthesize):
    clients = {"service.clients": [GROUP, "10.0.8.0/24"]}
    _, template = synthesize("etcd", "codedeploy", clients, without="secure")
    inline_rules = {
        (rule.get("CidrIp") or rule["SourceSecurityGroupId"], rule["FromPort"])
        for group in template.of("AWS::EC2::SecurityGroup").values()
        for rule in group.get("SecurityGroupIngress", ())
    }
    assert inline_rules == {
        (client, port) for client in clients["service.clients"] for port in (2379, 23790)
    }


@pytest.mark.guard
def test_the_client_group_opens_nothing_but_the_service(synthesize):
    _, template = synthesize("etcd", "rolling")
    ((name, group),) = (
        item for item in template.of("AWS::EC2::SecurityGroup").items() if "Clients" in item[0]
    )
    assert group.keys().isdisjoint({"SecurityGroupIngress", "SecurityGroupEgress"})
    rules = template.of("AWS::EC2::SecurityGroupEgress").values()
    assert [rule["ToPort"] for rule in rules if template.target(rule["GroupId"]) == name] == [23790]


@pytest.mark.guard
def test_a_format_3_starter_still_admits_its_vpc(synthesize):
    _, template = synthesize("etcd", "rolling", {"format": 3}, without="secure")
    assert list_open_ranges(template) == {"10.0.0.0/16"}


@pytest.mark.parametrize(("overrides", "timeouts"), [({}, []), (IDLE_TIMEOUT, ["4000"])])
def test_the_load_balancers_idle_timeout_is_set_only_if_the_file_changes_it(overrides, timeouts):
    template = Template(merge_stacks(synthesized(LAUNCHED, overrides)))
    attributes = template.one("AWS::ElasticLoadBalancingV2::LoadBalancer")["LoadBalancerAttributes"]
    key = "idle_timeout.timeout_seconds"
    assert [attribute["Value"] for attribute in attributes if attribute["Key"] == key] == timeouts
