"""Tests how ``init`` chooses a preset, and how ``doctor`` and the stack use its declared checks.

``account.init`` returns the exit code and output. ``account.doctor`` returns the checks by name,
each with its finding in ``seen``.
"""

import pytest

from guard_tests.infra.template import index_guard_functions, load_guard_template
from guard_tests.rehearsal.without_http.servers import SERVERS
from guard_tests.servers.declared.sample_services import (
    ALL_SERVICES,
    make_account_with_image,
    make_single_service_account,
)
from guard_tests.simulations.configuration_files import file, find_failed_checks
from quorumshift import registry
from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift_guard.servers.declared.config import Declaration
from quorumshift_guard.servers.declared.upgrades import why_outdated
from quorumshift_rehearsal.stock import NAMES
from tests.cli.running import run_in_account
from tests.docs.blocks import ROOT
from tests.synthesized import READY_BY_ECS, READY_BY_HTTP

pytestmark = pytest.mark.extended

__all__ = ["file"]


@pytest.mark.parametrize(
    "name", [name for name in presets.list_names() if name not in registry.SERVERS]
)
def test_preset_loads_and_is_labelled_as_untested_if_no_real_server_test_covers_it(
    name, file, capsys
):
    assert main(["init", "--server", name, "--name", "db", "--config", str(file)]) == 0
    settings = Settings.unprovisioned(load(file))
    assert Settings.read(settings.environment()) == settings
    # NAMES and SERVERS list the real servers that the rehearsal tests run.
    tested_otherwise = ("elasticsearch", "hazelcast", "keycloak", "redis")
    untested = name not in (*NAMES, *SERVERS, *tested_otherwise, "other")
    assert (presets.UNTESTED in file.read_text()) == untested
    assert ("not been tested against" in capsys.readouterr().err) == untested
    rows = (ROOT / "README.md").read_text().lower().splitlines()
    assert any(name in row and "experimental" in row for row in rows) == untested


def test_the_image_selects_the_preset(file):
    account = make_account_with_image("docker.io/opensearchproject/opensearch:3.5.0", 9200)
    code, said = account.init(file, ALL_SERVICES)
    assert code == 0
    assert "to do" not in said  # `init` prints "to do:" for each remaining manual step
    assert (load(file).raft.options.server, load(file).service.port) == ("opensearch", 9200)
    assert find_failed_checks(account.doctor(file)) == {}


def make_environment(name):
    return {"environment": [{"name": name, "value": "1"}]}


@pytest.mark.parametrize(
    ("signs", "server", "guessed"),
    [
        ({"image": "rabbitmq:4.1-management"}, "rabbitmq", False),
        (
            {"ports": (9200, 9300), **make_environment("xpack.security.enabled")},
            "elasticsearch",
            False,
        ),
        ({"ports": (8080, 26257)}, "cockroachdb", False),
        ({"command": ["sh", "-c", "sleep 1 && exec /bin/rqlited -node-id 1"]}, "rqlite", False),
        (make_environment("ZEEBE_BROKER_CLUSTER_NODEID"), "zeebe", False),
        ({"image": "acme/our-qdrant:1", "ports": (6333,)}, "qdrant", False),
        ({"ports": (8108,)}, "typesense", True),
        ({"image": "acme/kafka-reader:1", **make_environment("KAFKA_BOOTSTRAP_SERVERS")}, "", True),
        ({"ports": (8080,), "command": ["serve", "--store", "etcd"]}, "", True),
    ],
)
def test_init_detects_the_server_from_its_container_and_doctor_fails_on_a_guess(
    file, signs, server, guessed
):
    """``signs`` are the container's settings. An empty ``server`` means that no preset was
    chosen."""
    account = make_single_service_account(**signs)
    assert account.init(file, "main/db")[0] == 0
    raft = load(file).raft
    assert (raft.dialect, raft.options.server, raft.guessed) == ("declared", server, guessed)
    assert ("Raft/guess" in find_failed_checks(account.doctor(file))) == guessed


@pytest.mark.parametrize("container", [{}, {"healthCheck": {"command": ["CMD", "check"]}}])
def test_init_mentions_nat_only_if_the_lambda_functions_call_the_nodes(file, container):
    account = make_single_service_account(ports=(7000, 7001), **container)
    account.services["db"]["networkConfiguration"]["awsvpcConfiguration"]["assignPublicIp"] = (
        "ENABLED"
    )
    _, said = account.init(file, "main/db")
    assert ("NAT" in said + file.read_text()) == load(file).reaches_nodes == (not container)


@pytest.mark.parametrize("server", ["valkey", "redis", "mongodb", "kafka"])
def test_init_does_not_mention_nat_for_a_preset_without_http_checks(file, server):
    account = make_single_service_account(ports=(7000, 7001))
    network = account.services["db"]["networkConfiguration"]["awsvpcConfiguration"]
    network["assignPublicIp"] = "ENABLED"
    *_, said = run_in_account(
        account, file, "init", "--from-service", "main/db", "--server", server
    )
    assert not load(file).reaches_nodes
    assert "NAT" not in said + file.read_text()


def test_init_uses_an_unknown_servers_container_health_check_for_readiness(file):
    account = make_single_service_account(
        ports=(7000, 7001), healthCheck={"command": ["CMD", "check"]}
    )
    account.init(file, "main/db")
    drafted = load(file)
    assert (drafted.raft.port, drafted.raft.peer_port) == (7000, 7001)
    assert drafted.raft.options.ready_container == drafted.service.container


@pytest.mark.parametrize(
    ("count", "least", "most", "fits"),
    [(2, 50, 100, True), (4, 100, 125, True), (30, 96, 100, True), (6, 100, 200, False)],
)
def test_doctor_accepts_a_shared_service_only_if_it_surges_by_at_most_one_task(
    file, count, least, most, fits
):
    """``least`` and ``most`` are ``minimumHealthyPercent`` and ``maximumPercent``."""
    account = make_single_service_account(count, "rqlite/rqlite:8.30.0", (4001,), least, most)
    account.init(file, "main/db")
    assert (load(file).service.desired_count, load(file).pooled) == (count, True)
    assert ("deployment/percentages" not in find_failed_checks(account.doctor(file))) == fits


def test_init_refuses_more_than_thirty_nodes(file):
    code, said = make_single_service_account(31, "rqlite/rqlite:8.30.0").init(file, "main/db")
    assert code == 2
    assert "db: found 31 nodes" in said
    assert not file.exists()


@pytest.mark.parametrize("volume", [True, False])
def test_opensearch_preset_drains_shards_only_if_there_is_no_volume(file, volume):
    account = make_single_service_account(image="opensearchproject/opensearch:3.5.0", ports=(9200,))
    if volume:
        account.definitions["db"]["volumes"] = [{"name": "data", "efsVolumeConfiguration": {}}]
        account.app_of("db")["mountPoints"] = [{"sourceVolume": "data", "containerPath": "/data"}]
    account.init(file, "main/db")
    table = load(file).raft.options
    assert table.empty_disk == (not volume)
    assert ("exclude._id" in table.drain) == (not volume)


@pytest.mark.parametrize("name", presets.list_names())
def test_current_presets_are_not_reported_as_outdated(name, file):
    file.write_text(presets.render_example_file(name, "db"))
    assert why_outdated(load(file).raft.options) == ""


def test_presets_from_earlier_releases_are_reported_as_outdated():
    assert why_outdated(load(ROOT / "tests/releases/0.3.0/declared.toml").raft.options)
    assert "paused" in why_outdated(Declaration(server="patroni", ready="/readiness"))


def test_a_patroni_preset_that_ignores_an_unknown_lag_is_outdated():
    spare = "/cluster unless pause\n/cluster unless members[?to_number(replay_lag) > `1048576`]"
    assert "lag is unknown" in why_outdated(Declaration(server="patroni", spare=spare))


def test_doctor_fails_if_the_peer_port_is_mapped_but_the_check_port_is_not(file):
    """The Keycloak preset checks port 9000. Its peers use 7800."""
    account = make_single_service_account(
        image="quay.io/keycloak/keycloak:22.0", ports=(8080, 7800)
    )
    account.init(file, "main/db")
    assert "9000" in find_failed_checks(account.doctor(file))["Raft/server"]
    file.write_text(file.read_text().replace("port = 9000", "port = 8080"))
    assert find_failed_checks(account.doctor(file)) == {}
    account.app_of("db")["portMappings"] = []
    assert "WARNING: no container maps port 8080" in account.doctor(file)["Raft/server"]["seen"]


def test_doctor_requires_a_volume_unless_empty_disk_is_set(file):
    account = make_account_with_image("acme/ledger:1", 8080)
    assert (
        run_in_account(account, file, "init", "--from-service", ALL_SERVICES, "--server", "other")[
            0
        ]
        == 0
    )
    account.definitions["db-2"].pop("volumes")
    assert (
        "raft.declared.empty_disk"
        in find_failed_checks(account.doctor(file))["deployment/disk (db-2)"]
    )
    file.write_text(file.read_text().replace("[raft.declared]", "[raft.declared]\nempty_disk=true"))
    assert find_failed_checks(account.doctor(file)) == {}


def test_doctor_requires_the_ready_container_but_no_vpc_access_for_container_checks(file):
    account = make_account_with_image("apache/kafka:4.1.0", 9092)
    account.init(file, ALL_SERVICES)
    assert [*find_failed_checks(account.doctor(file))] == ["deployment/ready"]
    probe = {"name": "ready", "image": "apache/kafka:4.1.0", "essential": False}
    for one in account.definitions.values():
        one["containerDefinitions"].append(probe | {"healthCheck": {"command": ["CMD", "check"]}})
    checks = account.doctor(file)
    # The Lambda egress check is named "way out of functions".
    assert (find_failed_checks(checks), [name for name in checks if "of functions" in name]) == (
        {},
        [],
    )


@pytest.mark.parametrize(("keys", "inside"), [(READY_BY_HTTP, True), (READY_BY_ECS, False)])
def test_lambda_functions_are_in_the_vpc_only_if_they_call_the_nodes(keys, inside):
    template = load_guard_template(keys)
    assert any("VpcConfig" in one for one in index_guard_functions(template).values()) == inside
    assert bool(template.of("AWS::EC2::SecurityGroup")) == inside
