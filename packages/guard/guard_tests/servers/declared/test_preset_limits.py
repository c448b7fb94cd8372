"""Tests that ``init`` and ``doctor`` report a preset's limits and incompatible server settings.

A ``spare`` check or container reports whether a node is safe to stop.
"""

import os
import re
import subprocess

import pytest

from guard_tests.servers.declared.sample_services import (
    ALL_SERVICES,
    get_suggested_sidecars,
    make_account_with_image,
)
from guard_tests.simulations.configuration_files import NODES, file, find_failed_checks
from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift_guard.servers.declared.control import CallResult, DeclaredNodes
from quorumshift_guard.servers.declared.members import find_rival_leaders

pytestmark = pytest.mark.extended

__all__ = ["file"]
TESTED = (
    *("elasticsearch", "hazelcast", "keycloak", "mongodb"),
    *("opensearch", "rabbitmq", "redis", "valkey"),
)


def make_account(image, port, command="", **variables):
    account = make_account_with_image(image, port)
    environment = [{"name": name, "value": value} for name, value in variables.items()]
    for name in NODES:
        account.app_of(name).update(command=command.split(), environment=environment)
    return account


def run_init_and_doctor(account, file):
    code, output = account.init(file, ALL_SERVICES)
    assert code == 0
    return " ".join(output.split()), run_doctor(account, file)


def run_doctor(account, file):
    return " ".join(check["seen"] for check in account.doctor(file).values())


@pytest.mark.parametrize("name", sorted({*presets.list_names()} - {"patroni", "other"}))
def test_init_and_doctor_report_each_presets_limits_and_experimental_status(name, file, capsys):
    main(["init", "--server", name, "--config", str(file.with_name("new.toml"))])
    from_scratch = capsys.readouterr().err
    # Use the first image name by which `init` recognizes the preset.
    account = make_account_with_image(f"{presets.read_signs(name)[0][0]}:1", 1)
    outputs = [*run_init_and_doctor(account, file)]
    if name != "kafka":  # `init --server kafka` chooses the built-in adapter
        outputs.append(from_scratch)
    for output in outputs:
        assert f"the {name} preset doesn't check" in output
        assert (f"the {name} preset is experimental" in output) == (name not in TESTED)


@pytest.mark.parametrize(
    ("name", "key"),
    [
        ("typesense", "leader"),
        ("rqlite", "members"),
        ("keycloak", "members"),
        ("zeebe", "caught_up"),
        ("cockroach", "spare_container"),
    ],
)
def test_preset_copy_that_lacks_a_newer_key_gets_a_warning_but_no_failure(name, key, file):
    account = make_account_with_image(f"{name}:1", 1)
    account.init(file, ALL_SERVICES)
    failures = find_failed_checks(account.doctor(file))
    file.write_text(re.sub(rf"(?m)^{key} = .*", "", file.read_text()))
    assert "WARNING: your copy of the preset is outdated" in run_doctor(account, file)
    assert find_failed_checks(account.doctor(file)) == failures


@pytest.mark.parametrize(
    ("locked", "distrusted"), [("a", "b"), ("b", "a"), ("ab", "ab"), ("", "ab")]
)
def test_rival_leader_is_trusted_only_if_it_is_the_only_locked_leader(locked, distrusted):
    """Nodes a and b both claim to lead. The parameters have one letter per node."""
    assert [*find_rival_leaders(["a", "b"], [*locked])] == [*distrusted]


@pytest.mark.parametrize(("second_state", "is_split"), [(4, False), (1, True)])
def test_raft_check_finds_a_second_typesense_leader(
    second_state, is_split, file, monkeypatch, capsys
):
    """Typesense reports state 1 for a leader and 4 for a follower."""

    def respond(self, method, address, path, body=None):
        state = 1 if address.startswith("127.0.0.1") else second_state
        return CallResult(False, path), 200, b'{"ok": true, "state": %d}' % state

    monkeypatch.setattr(DeclaredNodes, "_send_http", respond)
    file.write_text(presets.render_example_file("typesense", "db"))
    nodes = ("127.0.0.1:8108", "127.0.0.2:8108")
    code = main(["raft", "check", "--dialect", "declared", "--api", str(file), *nodes])
    assert (code != 0) == is_split
    assert ("its own cluster" in capsys.readouterr().out) == is_split


@pytest.mark.parametrize(
    ("image", "settings"),
    [
        ("redis:7.4", {"command": "redis-server --cluster-enabled yes"}),
        ("valkey/valkey:9.0", {"VALKEY_EXTRA_FLAGS": "--cluster-enabled yes"}),
        ("bitnami/redis-cluster:7.4", {}),
    ],
)
def test_cluster_mode_does_not_get_the_sentinel_preset(image, settings, file):
    account = make_account(image, 6379, **settings)
    assert "runs in cluster mode" in run_init_and_doctor(account, file)[0]
    assert (load(file).raft.options.server, load(file).raft.guessed) == ("", True)
    assert "Replace YOUR_COMMAND" in get_suggested_sidecars(account, file)[1]


def test_doctor_notices_cluster_mode_under_an_existing_sentinel_preset(file):
    make_account_with_image("redis:7.4", 6379).init(file, ALL_SERVICES)
    account = make_account("redis:7.4", 6379, "--cluster-enabled yes")
    assert "WARNING: the server runs in cluster mode" in run_doctor(account, file)


PATH, TLS = {"KC_HTTP_RELATIVE_PATH": "/auth"}, {"KC_HTTPS_CERTIFICATE_FILE": "/tls.pem"}
LISTENERS = {
    "KAFKA_LISTENERS": "CONTROLLER://:9093,CLIENT://:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,CLIENT:SASL_SSL",
}


@pytest.mark.parametrize(
    ("image", "settings", "fix", "warning"),
    [
        ("redis", {}, {"command": "start --sentinel --cluster-enabled no"}, "needs Sentinel"),
        ("keycloak", PATH, {"KC_HTTP_MANAGEMENT_RELATIVE_PATH": "/"}, '"/auth/health/ready"'),
        ("keycloak", {"command": "--http-relative-path=/id"}, {"command": ""}, "under /id"),
        ("keycloak", PATH, {"KC_HTTP_RELATIVE_PATH": "/"}, '"/auth/metrics#vendor_cluster_size"'),
        ("keycloak", {}, {"command": "--metrics-enabled=true"}, "doesn't enable metrics"),
        ("keycloak", TLS, {"KC_HTTP_MANAGEMENT_SCHEME": "http"}, "serves HTTPS"),
        ("kafka", LISTENERS, {"KAFKA_LISTENERS": "PLAINTEXT://:9092"}, "uses SASL_SSL"),
        (
            "kafka",
            {"KAFKA_CFG_PROCESS_ROLES": "controller"},
            {"KAFKA_CFG_PROCESS_ROLES": "broker,controller"},
            "need a broker",
        ),
    ],
)
def test_server_setting_that_conflicts_with_the_preset_gets_a_warning_until_fixed(
    image, settings, fix, warning, file
):
    for output in run_init_and_doctor(make_account(image, 1, **settings), file):
        assert warning in output
    assert warning not in run_doctor(make_account(image, 1, **settings | fix), file)


def test_following_the_advice_for_keycloak_clears_the_warnings(file):
    """The advice is to prefix the checks' paths with ``/auth``, and to enable ``raft.tls``."""
    account = make_account("keycloak:26.1", 9000, **PATH, **TLS, KC_METRICS_ENABLED="true")
    account.init(file, ALL_SERVICES)
    text = re.sub(r'= "/(health|metrics)', r'= "/auth/\1', file.read_text())
    file.write_text(text.replace("# tls", "tls"))
    assert "WARNING: Keycloak" not in run_doctor(account, file)


@pytest.mark.parametrize(
    ("image", "script"),
    [
        ("mongo:8.0", "const voters = admin.runCommand({ replSetGetConfig: 1 }).config.members"),
        ("kafka:4.1", 'found=$(ask kafka-topics) && test -z "$found" || exit 1'),
    ],
)
def test_doctor_prints_a_replacement_for_an_outdated_spare_container(image, script, file):
    account = make_account_with_image(image, 1)
    account.init(file, ALL_SERVICES)
    ready, spare, *others = get_suggested_sidecars(account, file)[0]
    outdated = spare | {"healthCheck": {"command": ["CMD-SHELL", script]}}
    if "mongo" in image:
        outdated = spare | {"entryPoint": ["mongosh", "--eval", script]}
    for definition in account.definitions.values():
        definition["containerDefinitions"] += [ready, outdated, *others]
    containers, page = get_suggested_sidecars(account, file)
    assert containers == [spare]
    assert "spare container is outdated" in page


def make_spare_check_runner(image, file):
    """Return a function that runs the printed check against stand-ins for the server's tools."""
    account, folder = make_account_with_image(image, 1), file.parent
    account.init(file, ALL_SERVICES)
    spare = next(
        container
        for container in get_suggested_sidecars(account, file)[0]
        if container["name"] == "spare"
    )

    def passes(tools, **variables):
        for name, script in tools.items():
            (folder / name).write_text(f"#!/bin/sh\n{script}\n")
            (folder / name).chmod(0o700)
        variables |= {"PATH": f"{folder}:{os.defpath}", "TMPDIR": str(folder)}
        command = ["sh", "-c", spare["healthCheck"]["command"][1]]
        return subprocess.run(command, env=variables).returncode == 0

    return passes


def test_kafka_spare_check_requires_replicated_partitions_and_caught_up_voters(file):
    def tools(caught_up=99_500, topics="true"):
        table = (
            "NodeId\tLogEndOffset\tLag\tLastFetchTimestamp\tLastCaughtUpTimestamp\tStatus\t\n"
            "1\t70\t0\t100000\t100000\tLeader  \t\n"
            f"2\t69\t1\t99900\t{caught_up}\tFollower\t\n"
            "9\t10\t60\t500\t500\tObserver\t"
        )
        return {"kafka-topics.sh": topics, "kafka-metadata-quorum.sh": f"echo '{table}'"}

    passes = make_spare_check_runner("kafka:4.1", file)
    assert passes(tools())
    assert not passes(tools(caught_up=80_000))  # 20 seconds behind the leader
    assert not passes(tools(caught_up=-1))  # never caught up
    assert not passes(tools(topics="echo Topic: orders"))  # an under-replicated partition
    assert not passes(tools() | {"kafka-metadata-quorum.sh": "exit 1"})
    secured = tools(topics="test $3 = --command-config && grep -qx security.protocol=SSL $4")
    assert passes(secured, CHECK_PROPERTIES="client.id=guard\nsecurity.protocol=SSL")
    assert not passes(secured)


def test_cockroachdb_spare_check_requires_zero_under_replicated_ranges(file):
    def metrics(*counts):
        lines = (f'ranges_underreplicated{{store="{n}"}} {count}' for n, count in enumerate(counts))
        return {"curl": "echo '# TYPE ranges_underreplicated gauge\n" + "\n".join(lines) + "'"}

    passes = make_spare_check_runner("cockroachdb/cockroach:v25.2.0", file)
    assert passes(metrics(0, 0))
    assert not passes(metrics(0, 10))
    assert not passes(metrics())
