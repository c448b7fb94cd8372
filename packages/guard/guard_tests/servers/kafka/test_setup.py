"""Tests ``init``, ``doctor``, ``plan`` and the generated stack for Kafka."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from infra.packaging import libraries
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift.doctor.checks import CheckState
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.report.model.forecast import RollingPlan
from quorumshift.report.read.nodes import build_node_rows
from quorumshift.report.render.plan import format_plan
from quorumshift_guard.model.services import ServiceTasks
from quorumshift_guard.report.rolling_simulation import (
    preview_rolling_deployment,
)
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.model import Cluster, Metadata, Partition, Quorum, Server
from quorumshift_guard.servers.kafka.view import build_view
from quorumshift_rehearsal.synthesis import get_assemblies
from tests.infra.template import merge_stacks

pytestmark = pytest.mark.extended

NAMES = [f"node-{number}" for number in range(1, 7)]


@pytest.fixture
def file(tmp_path):
    return tmp_path / "quorumshift.toml"


def init_from_services(file, *, volume=True, **variables):
    """Run ``init`` on six Kafka services, and return the fake account and the output."""
    account = RollingAccount(*NAMES)
    variables = {"LOG_DIRS": "/data/kafka"} | variables
    for name in NAMES:
        app = account.app_of(name)
        app.update(
            image="apache/kafka:4.3.2",
            portMappings=[{"containerPort": 9092}],
            environment=[
                {"name": f"KAFKA_{key}", "value": text} for key, text in variables.items()
            ],
            mountPoints=[app["mountPoints"][0] | {"containerPath": "/data"}] if volume else [],
        )
    code, output = account.init(file, f"main/{','.join(NAMES)}")
    assert code == 0
    return account, output


def list_failures(account, file):
    return [
        check["seen"]
        for check in account.doctor(file).values()
        if check["state"] == CheckState.FAIL
    ]


def test_init_chooses_the_built_in_adapter_for_any_number_of_services(file):
    account, output = init_from_services(file)
    assert load(file).raft.dialect == "kafka"
    # The bake outlasts Kafka's five-minute interval between leader elections.
    assert load(file).deployment.node_bake_seconds == 420
    assert "to do" not in output  # `init` prints "to do:" for each remaining manual step
    assert list_failures(account, file) == []


@pytest.mark.parametrize("port", [9092, 29092])
def test_separate_controllers_need_to_map_only_their_own_port(file, port):
    account, _ = init_from_services(file.with_name("combined.toml"))
    for name, role in zip(NAMES, ["controller"] * 3 + ["broker"] * 3, strict=True):
        own_port = port if role == "broker" else port + 1
        app = account.app_of(name)
        app["portMappings"] = [{"containerPort": own_port}]
        app["environment"] += [
            {"name": "KAFKA_PROCESS_ROLES", "value": role},
            {"name": "KAFKA_LISTENERS", "value": f"{role.upper()}://:{own_port}"},
        ]
    account.init(file, f"main/{','.join(NAMES)}")
    assert (load(file).raft.port, load(file).raft.peer_port) == (port, port + 1)
    assert list_failures(account, file) == []

    account.app_of(NAMES[-1])["portMappings"] = [{"containerPort": port + 1}]
    assert f"don't include kafka port {port}" in list_failures(account, file)[0]


def test_init_keeps_the_preset_for_brokers_that_use_zookeeper(file):
    _, output = init_from_services(file, ZOOKEEPER_CONNECT="zookeeper:2181")
    assert load(file).raft.dialect == "declared"
    assert "experimental" in output


def test_init_server_kafka_uses_the_built_in_adapter_and_its_options_reach_lambda(file, capsys):
    assert main(["init", "--server", "kafka", "--name", "log", "--config", str(file)]) == 0
    assert "preset" not in capsys.readouterr().err  # `init` would list a preset's limits
    assert load(file).deployment.node_bake_seconds == 420
    settings = Settings.unprovisioned(load(file, {"raft.kafka.sasl_mechanism": "PLAIN"}))
    assert Settings.read(settings.environment()).raft_options.sasl_mechanism == "PLAIN"


def test_several_nodes_in_one_service_are_rejected(file):
    init_from_services(file)
    with pytest.raises(InvalidConfiguration, match="one ECS service for each Kafka node"):
        load(file, {"service.desired_count": 7})


@pytest.mark.parametrize("variable", ["LOG_DIRS", "METADATA_LOG_DIR"])
def test_doctor_fails_if_the_data_directory_is_outside_the_volume(file, variable):
    account, _ = init_from_services(file, **{variable: "/data/../var/kafka"})
    assert "is not on a persistent volume" in list_failures(account, file)[0]


@pytest.mark.parametrize(("roles", "fails"), [("broker", False), ("broker,controller", True)])
def test_empty_disk_exempts_only_brokers_from_needing_a_volume(file, roles, fails):
    account, _ = init_from_services(file, volume=False, PROCESS_ROLES=roles)
    assert "no persistent volume" in list_failures(account, file)[0]
    assert ("raft.kafka.empty_disk" in str(account.doctor(file))) != fails
    file.write_text(f"{file.read_text()}\n[raft.kafka]\nempty_disk = true\n")
    assert bool(list_failures(account, file)) == fails


def test_doctor_asks_for_the_credentials_that_the_listener_needs(file):
    account, _ = init_from_services(
        file, LISTENERS="IN://:9092", LISTENER_SECURITY_PROTOCOL_MAP="IN:SASL_SSL"
    )
    assert "set raft.tls and raft.secret" in str(account.doctor(file))


def test_kafka_python_is_packaged_only_for_kafka(file, tmp_path):
    init_from_services(file)
    assert libraries.find_unused(load(file)) == ()
    three = {"cluster.services": NAMES[:3], "service.desired_count": 3}
    unused = libraries.find_unused(load(file, three | {"raft.dialect": "zookeeper"}))
    listed = libraries._copy_without(
        libraries.REQUIREMENTS_FILE, tmp_path / "list", unused
    ).read_text()
    assert "kafka" not in listed
    assert "kazoo==" in listed  # ZooKeeper's client library


def test_plan_lists_unreplicated_topics_and_puts_the_active_controller_last():
    zones = {1: "a", 2: "a", 3: "a", 4: "b"}
    tasks = [
        Task(f"task/{n}", f"10.0.0.{n}", Colour.BLUE, True, 1e6, zone=zone, volumes=("/data",))
        for n, zone in zones.items()
    ]
    cluster = Cluster(
        {f"10.0.0.{n}": Server(n, True, ("/data",)) for n in zones},
        {},
        Quorum(1, 1, frozenset(zones), dict.fromkeys(zones, 0)),  # node 1 is the leader
        Metadata(frozenset(zones), [Partition("scratch", 0, (2,), (2,), 1, leader=2)]),
    )
    seen = build_cluster_observation(at=0, tasks=tasks, desired=4, view=build_view(cluster, tasks))
    own = {n: frozenset({f"task/{n}"}) for n in zones}
    services = [
        ServiceTasks(name=f"node-{n}", desired=1, tasks=own[n], outdated=own[n], surges=False)
        for n in zones
    ]
    plan = preview_rolling_deployment(
        seen, services, KIND.full_capabilities, Policy(), managed=False
    )
    assert plan.order[-1].service == "node-1"
    rows = build_node_rows(plan.observation, plan.policy, deploying=True)
    rolling = RollingPlan(plan, rows, is_held=False, duration="")
    assert "scratch" in format_plan(rolling, 100)


@pytest.mark.slow
def test_the_stack_opens_the_broker_and_controller_ports_to_the_lambda_functions(file):
    assert main(["init", "--server", "kafka", "--name", "sample", "--config", str(file)]) == 0
    (folder,) = get_assemblies([(file, {})], print)
    resources = merge_stacks(folder)["Resources"].values()
    rules = [each for each in resources if each["Type"] == "AWS::EC2::SecurityGroupIngress"]
    assert {rule["Properties"]["FromPort"] for rule in rules} == {9092, 9093}
