"""Tests the NATS starter files, configuration validation and ``doctor`` checks."""

import re
from dataclasses import replace

import pytest

from guard_tests.servers.nats.cluster import REQUIRED_SUBJECTS
from quorumshift import starter
from quorumshift.config import load
from quorumshift.doctor.checks import Checklist, CheckState
from quorumshift.doctor.queries import QueryResult
from quorumshift.doctor.service import read_definition
from quorumshift.domain.ecs.task_definitions import Container, Definition, parse_definition
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift_guard.servers.nats.doctor import check_containers
from tests.config.files import ROOT
from tests.doctor.accounts import EXPECTED

FILES = starter.build_files("nats", "orders")


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / starter.CONFIGURATION).write_bytes(FILES[starter.CONFIGURATION])
    return path


def test_starter_and_manual_list_the_same_permissions_that_the_tests_use():
    for text in (FILES["nats.conf"].decode(), (ROOT / "docs/servers/nats.md").read_text()):
        assert re.findall(r"\$(?:SYS|JS)\.[A-Z.*]+", text) == REQUIRED_SUBJECTS


@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"raft.secure": False}, "system account"),
        ({"raft.voters": "odd"}, "every JetStream server is a voter"),
        ({"raft.secret": "own"}, "can't be used with raft.secure"),
    ],
)
def test_settings_that_nats_cannot_support_are_rejected(file, changed, says):
    assert load(file).raft.port == 4222  # the unchanged starter loads
    with pytest.raises(InvalidConfiguration, match=says):
        load(file, changed)


@pytest.mark.parametrize("days", [0, 30])
def test_a_file_with_its_own_secret_still_opens_and_can_turn_backups_on(file, days):
    own = {"raft.secure": False, "raft.secret": "orders/system_user", "raft.snapshot_days": days}
    assert load(file, own).nodes_secret == "orders/system_user"


@pytest.mark.parametrize(
    ("health", "command", "fails"),
    [
        ("wget localhost:8222/healthz?js-enabled-only=true", "-js --name $HOSTNAME", []),
        ("wget localhost:8222/healthz", "-js", ["health check of nats"]),
        ("wget localhost:8222/healthz?js-server-only=true", "", ["health check of nats"]),
        ("", "-js --name nats-1", ["server name"]),
    ],
)
def test_doctor_fails_on_an_unsuitable_health_check_or_a_fixed_server_name(
    file, health, command, fails
):
    container = Container("nats", "nats", (4222,), command=command, health_command=health)
    definition = Definition(containers=(container,))
    checks, expected = Checklist("voters"), replace(EXPECTED, configuration=load(file))
    check_containers.run(checks, expected, {read_definition: QueryResult(definition)}, None)
    assert [one.name for one in checks.group().checks if one.state is CheckState.FAIL] == fails


def test_doctor_fails_on_a_fixed_server_name_if_the_ports_are_mapped_as_a_range(file):
    container = {
        "name": "nats",
        "image": "nats",
        "command": ["--name", "nats-1"],
        "portMappings": [{"containerPortRange": "4222-4223"}],
    }
    definition = parse_definition({"containerDefinitions": [container]})
    checks, expected = Checklist("voters"), replace(EXPECTED, configuration=load(file))
    check_containers.run(checks, expected, {read_definition: QueryResult(definition)}, None)
    assert [one.name for one in checks.group().checks] == ["server name"]
