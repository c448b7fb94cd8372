"""Tests that settings that the Go and Rust packages cannot follow are refused, but still open."""

from types import SimpleNamespace

import pytest

from quorumshift.cli.commands.install.new_service import check_package
from quorumshift.config import load
from quorumshift.doctor.checks import CheckState
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.cluster.server_state import Package, ServerState
from quorumshift.probe.package_check import check_package_settings
from tests.servers.examples.programs import HASHICORP

EXAMPLE = (HASHICORP / "quorumshift.toml").read_text()
EDITS = {
    "raft.secret": ("checksums = true", 'secret = "nodes"'),
    "raft.tls": ("checksums = true", 'tls = "verify-full"'),
    "raft.without": ("checksums = true", 'without = ["learners"]\ntolerance = 0'),
    "raft.bootstrap_port": ("bootstrap_port = 2381", ""),
    "raft.recovery_port": ("recovery_port = 2381", "recovery_port = 2382"),
    "discovery.cloud_map": ('cloud_map = "hashicorp.internal"', ""),
}


def write(folder, old="", new=""):
    assert old in EXAMPLE
    (file := folder / "quorumshift.toml").write_text(EXAMPLE.replace(old, new))
    return file


def check_nodes(file, package):
    view = RaftView((), MemberListSource.UNKNOWN, {}, servers={"a": ServerState(package)})
    return check_package_settings(view, file)


def check_install(file):
    return check_package(
        SimpleNamespace(configuration=load(file), options=SimpleNamespace(config=file))
    )


def add_copy(folder):
    (folder / "quorumshift").mkdir()
    (folder / "quorumshift" / "run.go").write_text("package quorumshift\n")


@pytest.mark.parametrize("key", EDITS)
def test_a_conflict_is_refused_only_with_a_package(key, tmp_path):
    file = write(tmp_path, *EDITS[key])
    assert check_nodes(file, package=None) == check_install(file) == []

    add_copy(tmp_path)
    (group,) = check_nodes(file, Package("go", "0.13.0"))
    assert (group.state, key in group.checks[0].seen) == (CheckState.FAIL, True)
    (obstacle,) = check_install(file)
    assert key in str(obstacle)


def test_the_example_has_no_conflict(tmp_path):
    add_copy(tmp_path)
    assert check_nodes(write(tmp_path), Package("go", "0.13.0")) == []
    assert check_install(write(tmp_path)) == []


def test_the_tasks_get_their_memory_and_health_check(tmp_path):
    file = write(tmp_path, 'health_path = "/health"', 'health_path = "/up"\nhealth_port = 9000')
    assert load(file).provided_variables.items() >= {
        ("QUORUMSHIFT_MEMORY_MIB", "512"),
        ("QUORUMSHIFT_HEALTH_PATH", "/up"),
        ("QUORUMSHIFT_HEALTH_PORT", "9000"),
    }
