"""Tests declared servers that are checked by sidecar containers instead of over HTTP.

The health of the ``ready``, ``spare`` and ``leader`` sidecars shows whether a node is ready, is
safe to stop, and is the leader. A report's ``needed`` is the reason why the node must not stop.

``account.init`` returns the exit code and output. ``account.doctor`` returns the checks by name,
each with its finding in ``seen``. ``get_suggested_sidecars`` returns the containers that ``doctor``
prints, and its whole output.
"""

import subprocess

import pytest

from guard_tests.servers.declared.sample_services import (
    ALL_SERVICES,
    get_suggested_sidecars,
    make_account_with_image,
    make_single_service_account,
)
from guard_tests.simulations.configuration_files import NODES, file, find_failed_checks
from quorumshift.adapters.access import Access
from quorumshift.config import load
from quorumshift.doctor.liveness import is_liveness_command
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.selftest import program
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.config import Declaration
from quorumshift_guard.servers.declared.control import DeclaredNodes
from quorumshift_guard.servers.declared.upgrades import IRREVERSIBLE_UPGRADES

pytestmark = pytest.mark.extended

__all__ = ["file"]
DECLARATION = Declaration(
    ready_container="ready", spare_container="spare", leader_container="leader"
)
PING = {"command": ["CMD-SHELL", "redis-cli ping"]}


def observe_reports(*tasks):
    nodes = DeclaredNodes(DECLARATION, 0, Access(), KIND.full_capabilities)
    return nodes.observe_tasks(tasks).reports


def make_task_without_sidecars(*, healthy=True):
    return Task("", "old", Colour.BLUE, healthy, containers=("app",))


def make_task_with_sidecars(*healthy):
    """Return a task at address "new" in which only the named sidecars are healthy."""
    return Task(
        "", "new", Colour.GREEN, True, healthy=healthy, containers=(*DECLARATION.containers,)
    )


@pytest.mark.parametrize("healthy", [True, False])
def test_task_without_sidecars_falls_back_to_its_ecs_health_status(healthy):
    found = observe_reports(make_task_without_sidecars(healthy=healthy), make_task_with_sidecars())
    assert bool(found["old"].unhealthy_reason) == (not healthy)
    assert found["new"].unhealthy_reason


def test_task_without_sidecars_may_stop_unless_another_tasks_spare_sidecar_fails():
    assert (
        observe_reports(make_task_without_sidecars())["old"].needed
        == observe_reports(make_task_without_sidecars(), make_task_with_sidecars("ready", "spare"))[
            "old"
        ].needed
        == ""
    )
    assert (
        "spare container as healthy on new"
        in observe_reports(make_task_without_sidecars(), make_task_with_sidecars("ready"))[
            "old"
        ].needed
    )


def test_node_is_the_leader_only_if_its_leader_sidecar_is_healthy():
    tasks = (
        make_task_without_sidecars(),
        make_task_with_sidecars("ready"),
        make_task_with_sidecars("ready", "leader"),
    )
    assert [observe_reports(task)[task.address].leader for task in tasks] == [None, None, "new"]


@pytest.mark.parametrize(
    ("image", "port"),
    [("redis:7.4", 6379), ("valkey/valkey:9.0", 6379), ("mongo:8.0", 27017), ("kafka:4.1", 9092)],
)
def test_doctor_passes_once_its_suggested_sidecars_are_added(file, image, port):
    account = make_account_with_image(image, port)
    account.init(file, ALL_SERVICES)
    containers, _ = get_suggested_sidecars(account, file)
    assert {(each["image"], each["essential"]) for each in containers} == {(image, False)}
    for container in containers:
        command = ["/bin/sh", "-c", container["healthCheck"]["command"][1]]
        ran = subprocess.run(command, env={"PATH": str(file.parent)}, capture_output=True)
        assert ran.returncode == 1, "without a client it must say no"
    for definition in account.definitions.values():
        definition["containerDefinitions"] += containers
    checks = account.doctor(file)
    assert find_failed_checks(checks) == {}
    assert "deployment/containers" not in checks


def test_suggested_sidecars_do_not_include_plaintext_secrets(file):
    account = make_account_with_image("redis:7.4", 6379)
    for name in NODES:
        account.app_of(name).update(
            environment=[{"name": "REDISCLI_AUTH", "value": "hunter2"}],
            logConfiguration={"logDriver": "splunk", "options": {"splunk-token": "hunter2"}},
        )
    account.init(file, ALL_SERVICES)
    _, page = get_suggested_sidecars(account, file)
    assert "hunter2" not in page
    assert "password to each container as REDISCLI_AUTH" in page


def test_suggested_sidecar_gets_a_link_and_a_memory_reservation_in_bridge_mode(file):
    account = make_account_with_image("redis:7.4", 6379)
    account.init(file, ALL_SERVICES)
    for definition in account.definitions.values():
        definition.update(networkMode="bridge", memory="")
    ready = get_suggested_sidecars(account, file)[0][0]
    assert (ready["links"], ready["memoryReservation"]) == (["app"], 16)
    assert "redis://app:6379" in ready["healthCheck"]["command"][1]


@pytest.mark.parametrize(
    ("command", "only_alive"),
    [
        ("CMD redis-cli -a x PING", True),
        ("CMD-SHELL redis-cli ping | grep PONG || exit 1", True),
        ("CMD mongosh --eval db.adminCommand('ping')", True),
        ("CMD-SHELL nc -vz localhost 9092", True),
        ("CMD-SHELL echo ruok | nc localhost 2181", True),
        ("CMD bash -c </dev/tcp/localhost/9092", True),
        ("CMD-SHELL pgrep java && pg_isready", True),
        ("CMD-SHELL curl -f http://localhost:8080/ || exit 1", True),
        ("CMD wget -q localhost:8080/health/live", True),
        ("CMD-SHELL exit 0", True),
        ("CMD-SHELL curl -f http://localhost:8080/ready || exit 1", False),
        ("CMD-SHELL curl localhost/metrics | grep 'synced 1'", False),
        ("CMD-SHELL redis-cli ping && redis-cli info | grep link_status:up", False),
        ("CMD-SHELL echo srvr | nc localhost 2181 | grep Mode", False),
        ("CMD /opt/ping/check", False),
        ("", False),
    ],
)
def test_liveness_commands_are_distinguished_from_readiness_checks(command, only_alive):
    assert is_liveness_command(command) is only_alive


def test_init_and_doctor_do_not_accept_a_ping_as_the_readiness_check(file):
    account = make_single_service_account(ports=(7000,), healthCheck=PING)
    agent = {"name": "datadog", "image": "agent:7", "healthCheck": {"command": ["CMD", "health"]}}
    account.definitions["db"]["containerDefinitions"].append(agent)
    assert "only checks that the process is running" in account.init(file, "main/db")[1]
    assert load(file).raft.options.ready_container == "ready"
    page = get_suggested_sidecars(account, file)[1]
    assert "Replace YOUR_COMMAND" in page
    assert "raft check" not in page
    file.write_text(file.read_text().replace('container = "ready"', 'container = "app"'))
    assert (
        "only checks that the process is running"
        in find_failed_checks(account.doctor(file))["deployment/readiness"]
    )
    file.write_text(file.read_text().replace('ready_container = "app"', 'ready = "/ping"'))
    assert "WARNING: /ping" in account.doctor(file)["deployment/readiness"]["seen"]


@pytest.mark.parametrize(
    ("server", "before", "after", "one_way"),
    [
        ("redis", "redis:7.2.4", "redis:7.4-alpine", True),
        ("redis", "redis:7.4.1", "redis:7.4.7", False),
        ("valkey", "valkey/valkey:8.1", "valkey/valkey:9.0", True),
        ("valkey", "valkey/valkey:9.0", "valkey/valkey:9.1", False),
        ("mongodb", "mongo:8.0.23", "mongo:8.3.7", True),
        ("mongodb", "mongo:8.0.1", "mongo:8.0.23", False),
    ],
)
def test_irreversible_upgrades_are_recognized_from_image_tags(server, before, after, one_way):
    """Minor upgrades are irreversible for Redis and MongoDB, but only major ones for Valkey."""
    assert IRREVERSIBLE_UPGRADES[server].covers_images([before], [after]) is one_way


@pytest.mark.parametrize("version", program.Version)
def test_init_uses_the_selftest_health_check_which_fails_only_for_the_bad_version(file, version):
    node, _ = program.Program("shell", 0).build_task_definition("db", version)[
        "containerDefinitions"
    ]
    make_single_service_account(healthCheck=node["healthCheck"]).init(file, "main/db")
    assert load(file).raft.options.ready_container == "app"
    command = ["/bin/sh", "-c", node["healthCheck"]["command"][1]]
    ran = subprocess.run(command, env={program.VERSION_VARIABLE: version.value})
    assert bool(ran.returncode) is (version is program.Version.BAD)
