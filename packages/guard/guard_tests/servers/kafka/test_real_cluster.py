"""Tests the Kafka adapter against real brokers and controllers, with TLS, SASL and ACLs.

Node 1 is only a controller, nodes 2 and 3 have both roles, and node 4 is only a broker.

``cluster.without(n)`` stops node n temporarily, and ``record`` captures responses for
``test_recorded.py``. A *releasable* node is healthy and may stop.
"""

import json

import pytest
import trustme

from awsstage.core.block import take_block
from guard_tests.servers.kafka.cluster import (
    PASSWORD,
    PORTS,
    RealCluster,
    are_all_nodes_releasable,
    list_releasable,
)
from guard_tests.servers.kafka.recordings import record
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.config import KafkaOptions
from quorumshift_guard.servers.kafka.control import KafkaNodes

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    block = take_block()
    real = RealCluster(tmp_path_factory.mktemp("kafka"), block)
    try:
        real.start()
        yield real
    finally:
        real.kill()
        block.lock.close()


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_every_role_is_read_with_tls_and_only_the_documented_permissions(cluster, mechanism):
    with record("healthy", cluster.addresses):
        view = cluster.observe(cluster.connect(mechanism=mechanism))
    assert are_all_nodes_releasable(view), str(view)


def test_the_controller_listener_can_be_plaintext_while_the_brokers_use_sasl_ssl(cluster):
    credentials = NodeCredentials(ca=cluster.ca, username="guard", password=PASSWORD)
    options = KafkaOptions(controller_sasl_mechanism="none", controller_plaintext=True)
    client = KafkaClient(9092, PORTS["CONTROLLER"], options, Access(lambda: credentials, tls=True))
    assert are_all_nodes_releasable(cluster.observe(KafkaNodes(client, KIND.full_capabilities)))


def test_the_previous_password_is_used_during_a_rotation(cluster):
    previous = NodeCredentials(username="guard", password=PASSWORD)
    assert are_all_nodes_releasable(
        cluster.observe(cluster.connect(password="next", previous=previous))
    )


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        ({"password": "hunter2"}, "PLAIN authentication failed"),
        ({"password": "hunter2", "mechanism": "SCRAM-SHA-512"}, "512 authentication failed"),
        ({"username": ""}, "check raft.tls and raft.secret"),
        ({"tls": False}, "check raft.tls and raft.secret"),
    ],
)
def test_wrong_credentials_make_the_cluster_unknown_without_leaking_the_password(
    cluster, mistake, error
):
    view = cluster.observe(cluster.connect(**mistake))
    assert view.membership is MemberListSource.UNKNOWN
    assert error in view.unknown[0]
    assert "hunter2" not in str(view)


def test_a_certificate_from_another_ca_is_rejected(cluster):
    view = cluster.observe(cluster.connect(ca=trustme.CA().cert_pem.bytes().decode()))
    assert view.membership is MemberListSource.UNKNOWN
    assert "certificate is not trusted" in view.unknown[0]


@pytest.mark.parametrize(
    ("user", "error"),
    [
        ("no_cluster", "Describe permission on the cluster"),
        ("no_cluster_configs", "DescribeConfigs permission on the cluster"),
        ("no_topics", "Describe permission on topic"),
        ("no_topic_configs", "DescribeConfigs permission on topic"),
    ],
)
def test_missing_permission_is_reported_and_makes_the_cluster_unknown(cluster, user, error):
    with record(user, cluster.addresses):
        view = cluster.observe(cluster.connect(user))
    assert view.membership is MemberListSource.UNKNOWN
    assert error in view.unknown[0]


def test_raft_check_logs_in_with_a_secret_file(cluster, tmp_path, capsys):
    secret = tmp_path / "secret.json"
    secret.write_text(json.dumps({"ca": cluster.ca, "username": "guard", "password": PASSWORD}))
    urls = [f"https://{address}:9092" for address in cluster.addresses.values()]
    assert main(["raft", "check", "--dialect", "kafka", "--secret-file", str(secret), *urls]) == 0
    assert "3 of 3 voters are caught up" in capsys.readouterr().out


def test_no_broker_may_stop_while_another_is_down(cluster):
    with cluster.without(4):
        cluster.reassign("scratch", [2, 4])  # it can't finish, so the recording includes it
        cluster.wait_for(lambda view: "orders-0" in str(view.reports.get(cluster.addresses[2])))
        with record("broker_down", cluster.addresses):
            view = cluster.observe()
    assert list_releasable(view) == [cluster.addresses[1]]


def test_no_controller_may_stop_while_another_is_down(cluster):
    with cluster.without(1):
        cluster.wait_for(lambda view: list_releasable(view) == [cluster.addresses[4]])
        with record("controller_down", cluster.addresses):
            view = cluster.observe()
    assert "only 1 of 3 voters" in view.reports[cluster.addresses[2]].needed


def test_no_node_is_ready_without_a_quorum(cluster):
    with cluster.without(1, 3):
        cluster.wait_for(lambda view: "no active controller" in str(view))
        with record("no_quorum", cluster.addresses):
            view = cluster.observe()
    assert list_releasable(view) == []
