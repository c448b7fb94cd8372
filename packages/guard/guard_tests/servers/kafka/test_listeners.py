"""Tests how Kafka's ports are detected, and which requirements depend on a node's roles."""

import pytest

from quorumshift.domain.ecs.task_definitions import parse_container
from quorumshift_guard.servers.kafka import KIND


@pytest.mark.parametrize(
    ("listeners", "port", "peer_port"),
    [
        ([""], 9092, 9093),
        (["RAFT://:29093", "PLAINTEXT://0.0.0.0:29092", ""], 29092, 29093),
        (["INTERNAL://:19092,RAFT://:9094,CLIENT://[::]:9093"], 9093, 9094),
        (["CLIENT://:9094,INTERNAL://:9092"], 9092, 9093),
        (["LOCAL://localhost:9092,INTERNAL://:9094"], 9094, 9093),
        (["CLIENT://:9001,INTERNAL://:9094", "CLIENT://:9002,INTERNAL://:9094"], 9094, 9093),
    ],
)
def test_the_ports_come_from_listeners_that_all_nodes_have(listeners, port, peer_port):
    """``listeners`` has one entry per node. The defaults, 9092 and 9093, are preferred. Otherwise a
    client listener comes before the inter-broker one. Loopback listeners are ignored."""
    names = {
        "KAFKA_CONTROLLER_LISTENER_NAMES": "RAFT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "INTERNAL",
    }
    environments = [names | {"KAFKA_LISTENERS": text} for text in listeners]
    assert KIND.find_ports(environments) == {"port": port, "peer_port": peer_port}


@pytest.mark.parametrize("roles", ["broker", "controller", "broker,controller"])
def test_a_broker_needs_its_port_and_a_controller_needs_its_volume(roles):
    container = {"environment": [{"name": "KAFKA_PROCESS_ROLES", "value": roles}]}
    assert KIND.may_use_only_peer_port({"KAFKA_PROCESS_ROLES": roles}) == (roles == "controller")
    assert KIND.has_alternative_to_volume(parse_container(container)) == (roles == "broker")
