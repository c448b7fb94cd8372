"""Tests that a launcher that can't start logs the reason and exits without a traceback.

``launch_fleet(path, 0)`` starts no tasks. ``fleet.start(**environment)`` starts one and returns its
address.
"""

import socket

import pytest

from quorumshift.config.secure import ADMIN_VARIABLES, CLIENT_VARIABLES
from tests.launcher.tasks import PYTHON, launch_fleet, run_command

pytestmark = pytest.mark.extended

SECURE = dict.fromkeys(ADMIN_VARIABLES | CLIENT_VARIABLES, "x")
VERSION_SCRIPT = 'case "$*" in *--version) echo "etcd Version: %s"; exit;; esac'


def wait_for_failure(fleet, address):
    """Wait until the task exits with code 1, check that it logged no traceback, and return its
    log."""
    assert fleet.wait(address, 60) == 1
    log = fleet.log(address).read_text()
    assert "Traceback" not in log
    return log


@pytest.mark.parametrize(
    ("script", "mode", "says"),
    [
        (None, 0, "cannot run etcd: No such file or directory"),
        ("", 0o644, "bin/etcd: Permission denied"),
        (VERSION_SCRIPT % "3.4.23", 0o755, "etcd 3.4.23 is too old"),
        ("echo illegal instruction; exit 132", 0o755, "exited with code 132: illegal instruction"),
    ],
)
def test_launcher_reports_a_missing_broken_or_outdated_etcd_binary(tmp_path, script, mode, says):
    etcd = tmp_path / "bin" / "etcd"
    etcd.parent.mkdir()
    if script is not None:
        etcd.write_text(f"#!/bin/sh\n{script}\n")
        etcd.chmod(mode)
    with launch_fleet(tmp_path, 0) as fleet:
        assert says in wait_for_failure(fleet, fleet.start(PATH=str(etcd.parent)))


def test_launcher_refuses_a_variable_that_its_etcd_would_ignore(tmp_path):
    etcd = tmp_path / "bin" / "etcd"
    etcd.parent.mkdir()
    etcd.write_text(f"#!/bin/sh\n{VERSION_SCRIPT % '3.7.5'}\n")
    etcd.chmod(0o755)
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.start(PATH=str(etcd.parent), ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME="1h")
        log = wait_for_failure(fleet, address)
    assert "rename ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME to ETCD_CORRUPT_CHECK_TIME" in log


def test_launcher_reports_why_etcd_exited_during_startup(tmp_path):
    etcd = tmp_path / "bin" / "etcd"
    etcd.parent.mkdir()
    etcd.write_text(f"#!/bin/sh\n{VERSION_SCRIPT % '3.7.5'}\necho no space left; exit 1\n")
    etcd.chmod(0o755)
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.start(PATH=str(etcd.parent))
        fleet.bootstrap()
        said = wait_for_failure(fleet, address)
    assert "no space left" in said
    assert "etcd exited with code 1 during startup" in said


def test_a_variable_that_etcd_does_not_have_is_refused_without_logging_its_value(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.start(ETCD_ROOT_PASSWORD="plum-tree", ETCD_AUTO_COMPACTION_RETENTION="1h")
        said = wait_for_failure(fleet, address)
    assert "has no setting for ETCD_ROOT_PASSWORD, and" in said
    assert "plum-tree" not in said


def test_valid_variables_pass_the_trial_and_leave_no_files(tmp_path):
    variables = {"ETCD_UNSUPPORTED_ARCH": "arm64", "ETCD_LOG_OUTPUTS": "stdout", "ETCD_METRICS": ""}
    with launch_fleet(tmp_path, 0) as fleet:
        fleet.listening(**variables, ETCD_QUOTA_BACKEND_BYTES="8000000000")
        assert {file.name for file in fleet.disks[0].iterdir()} <= {"launcher.sock"}


@pytest.mark.parametrize(
    ("port", "key"),
    [(8080, "service.port"), (2379, "raft.port"), (2380, "raft.peer_port"), (2381, "raft.boot")],
)
def test_port_in_use_is_reported_with_its_configuration_key(tmp_path, port, key):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.world.block.task(0)  # the address that the first task will get
        with socket.create_server((address, port)):
            said = wait_for_failure(fleet, fleet.start())
    assert f"cannot listen on {address}:{port} ({key}" in said
    assert "Address already in use" in said


@pytest.mark.parametrize(
    ("options", "variables", "says"),
    [
        ([], {"ETCD_INITIAL_CLUSTER_STATE": "new"}, "ETCD_INITIAL_CLUSTER_STATE is managed by"),
        (["--force-new-cluster"], {}, "--force-new-cluster is managed by the launcher"),
        (["--no-such-option"], {}, "flag provided but not defined: -no-such-option"),
        (["--snapshot-count=x"], {}, 'invalid value "x" for flag -snapshot-count'),
        ([], {"ETCD_QUOTA_BACKEND_BYTES": "8G"}, '"8G" for ETCD_QUOTA_BACKEND_BYTES'),
        ([], {"ETCD_ELECTION_TIMEOUT": "1"}, "rejects its settings: --election-timeout"),
        ([], {"ETCD_AUTO_COMPACTION_RETENTION": "1d"}, "rejects its settings: error parsing"),
        ([], SECURE | {"ETCD_AUTH_TOKEN": "simple"}, "ETCD_AUTH_TOKEN is managed by the launcher"),
        ([], SECURE | {"QUORUMSHIFT_CLIENT_PASSWORD": ""}, "QUORUMSHIFT_CLIENT_PASSWORD is empty"),
        ([], SECURE | {"QUORUMSHIFT_ROOT_PASSWORD": "x" * 73}, "longer than the 72 bytes"),
        ([], SECURE | {"QUORUMSHIFT_CLIENT_USER": "root"}, "must not be root"),
        ([], SECURE | {"QUORUMSHIFT_LOGIN_SECONDS": "1h"}, "must be a number from 10 up"),
        ([], {"QUORUMSHIFT_PEERS": ""}, "The stack sets it when [discovery] cloud_map"),
        (
            [],
            {"QUORUMSHIFT_RAFT_PORT": "x"},
            "QUORUMSHIFT_RAFT_PORT must be a number from 0 to 65535, not 'x'",
        ),
        ([], {"ECS_CONTAINER_METADATA_URI_V4": ""}, "this is not an ECS task"),
        ([], {"QUORUMSHIFT_TLS_CA": "x"}, "QUORUMSHIFT_TLS_CA_KEY is not set"),
    ],
)
def test_launcher_rejects_invalid_options_and_environment_variables(
    tmp_path, options, variables, says
):
    with launch_fleet(tmp_path, 0) as fleet:
        fleet.options = options
        assert says in wait_for_failure(fleet, fleet.start(**variables))


def test_invalid_ca_key_is_neither_logged_nor_left_on_disk(tmp_path):
    secrets = {"QUORUMSHIFT_TLS_CA": "no-certificate", "QUORUMSHIFT_TLS_CA_KEY": "very-secret"}
    with launch_fleet(tmp_path, 0) as fleet:
        said = wait_for_failure(fleet, fleet.start(**secrets))
        assert not (fleet.disks[0] / "tls" / "ca.key").exists()
    assert "cannot issue a certificate" in said
    assert "very-secret" not in said


def test_etcd_launcher_prints_its_usage_when_asked_to_run_another_server(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        ran = run_command([PYTHON, "-I", "-S", fleet.launcher, "zookeeper"])
    assert ran.returncode == 1
    assert ran.stderr.startswith("usage: quorumshift-launcher etcd")
