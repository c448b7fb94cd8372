"""Tests ZooKeeper's configuration validation and container checks."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from quorumshift import starter
from quorumshift.config.reading import load
from quorumshift.domain.ecs.task_definitions import parse_container
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift_guard.servers.zookeeper import KIND

SERVERS = "server.1=a:2888:3888;2181 server.2=b:2888:3888;2181 server.3=c:2888:3888;2181"


def make_container(image="zookeeper:3.8.4", health=(), **variables):
    merged = {"ZOO_MY_ID": "2", "ZOO_SERVERS": SERVERS} | variables
    environment = [{"name": name, "value": value} for name, value in merged.items() if value]
    return {"image": image, "environment": environment, "healthCheck": {"command": health}}


@pytest.mark.parametrize(
    ("new", "seen", "refuses"),
    [
        (make_container("docker.io/library/zookeeper:3.9.4-jre-17"), "", False),
        (make_container("ours/zookeeper:v7"), "", False),
        (make_container(ZOO_SERVERS=f"{SERVERS} server.4=d:2888:3888:observer"), "", False),
        (make_container("zookeeper:3.4.14"), "ZooKeeper 3.4", True),
        (make_container("zookeeper:3.10"), "skips a version", False),
        (make_container("zookeeper:3.7"), "downgrade", False),
        (make_container(ZOO_MY_ID=""), "ZOO_MY_ID was 2 and is now not set", True),
        (make_container(ZOO_SERVERS=""), "to an empty list", True),
        (make_container(health=["CMD", "zkServer.sh", "status"]), "ECS stops all", False),
    ],
)
def test_container_check_reports_risky_versions_ids_server_lists_and_health_checks(
    new, seen, refuses
):
    """``new`` replaces the default container. ``seen`` is text from the expected finding, or empty
    if there must be none."""
    found = [
        (seen in one.seen, one.blocks_deployment)
        for one in KIND.check_container(parse_container(new), parse_container(make_container()))
    ]
    assert found == [(True, refuses)] * bool(seen)


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        ('engine = "rolling"', 'engine = "ecs"', 'blue/green.*engine = "rolling"'),
        ("launcher = true", "", "requires raft.launcher"),
        ("launcher = true\nsecure = true", "secret = 'a'", "assigns each new task its myid"),
        ('cloud_map = "zk.internal"', "", "requires discovery.cloud_map"),
        ("bootstrap_port = 2381", "", "requires raft.bootstrap_port"),
        (
            "launcher = true",
            "launcher = true\nrecovery_port = 2381",
            "raft.recovery_port to be unset",
        ),
        ("secure = true", "", "to an authenticated user"),
        ('EXTRA = "', 'EXTRA = "skipACL=yes ', "ignore every ACL"),
        ("secure = true", 'secure = true\ntls = "verify-full"', "remove raft.secure instead"),
    ],
)
def test_settings_that_zookeeper_cannot_support_are_rejected(tmp_path, old, new, why):
    file = tmp_path / starter.CONFIGURATION
    text = starter.build_files("zookeeper", "zk")[file.name].decode()
    file.write_text(text)
    assert load(file).peer_ports == (2888, 3888)  # the unchanged starter loads
    file.write_text(text.replace(old, new).replace("roll_back_others = true", ""))
    with pytest.raises(InvalidConfiguration, match=why):
        load(file)


def test_admin_server_port_is_opened_only_if_snapshots_are_enabled(tmp_path):
    file = tmp_path / starter.CONFIGURATION
    file.write_bytes(starter.build_files("zookeeper", "zk")[file.name])
    assert load(file, {"raft.zookeeper.admin_port": 8081}).snapshot_ports == (8081,)
    assert load(file, {"raft.snapshot_days": 0}).snapshot_ports == ()


def test_init_detects_static_zookeeper_from_the_ports_of_per_node_services(tmp_path):
    account, file = RollingAccount("zk-1", "zk-2", "zk-3"), tmp_path / starter.CONFIGURATION
    for name in ("zk-1", "zk-2", "zk-3"):
        account.app_of(name)["portMappings"] = [{"containerPort": one} for one in (2888, 2181)]
    assert account.init(file, "main/zk-1,zk-2,zk-3")[0] == 0
    drafted = load(file)
    assert (drafted.raft.dialect, drafted.service.port) == ("zookeeper", 2181)
    assert (drafted.membership, drafted.peer_ports) == ("static", (2888,))
