"""A rehearsal runs the TLS and the logins of its configuration, or says what it left out."""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import tomli_w

from quorumshift import starter
from quorumshift.config import load, override
from quorumshift_rehearsal import security
from tests.rehearsal.test_programs import make_options

OWN_TLS = {
    "raft.secure": False,
    "raft.tls": "verify-full",
    "raft.secret": "orders/raft",
    "raft.grpc": True,
    "service.trial_path": "/livez",
    "service.environment.ETCD_CLIENT_CERT_AUTH": "true",
    "adopt.secrets": {"QUORUMSHIFT_TLS_CA": "orders/ca", "QUORUMSHIFT_TLS_CA_KEY": "orders/key"},
}
PATIENT = {
    "deployment.config": "CodeDeployDefault.ECSAllAtOnce",
    "deployment.termination_wait_minutes": 1,
    "raft.stabilisation_seconds": 1,
    "alarms.response_time_seconds": 60,
    "alarms.unhealthy_hosts": 8,
}


def write_starter(folder, changes):
    for name, content in starter.build_files("etcd", "orders").items():
        (folder / name).write_bytes(content)
    file = folder / starter.CONFIGURATION
    tables = tomllib.loads(file.read_text())
    override(tables, changes)
    file.write_text(tomli_w.dumps(tables))
    return file


@pytest.mark.parametrize(
    ("changes", "fault", "openssl", "left_out"),
    [
        ({}, None, "openssl", ""),
        ({"raft.secure": False}, None, "", ""),
        ({}, "slow-green", "openssl", "the nodes' TLS and logins"),
        (
            {},
            None,
            "",
            "the nodes' TLS and logins (the launcher's TLS needs OpenSSL 3 on your PATH)",
        ),
        (OWN_TLS, None, "openssl", "logins"),
    ],
    ids=["the starter", "an open cluster", "a sample", "no openssl", "the team's own CA"],
)
def test_what_is_left_out_is_named(tmp_path, monkeypatch, changes, fault, openssl, left_out):
    monkeypatch.setattr(security, "find_openssl", lambda: openssl)
    file = write_starter(tmp_path, changes)
    effective = load(file, make_options(file, fault).overrides)
    assert security.describe_left_out(load(file), effective) == left_out


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("changes", "left_out"), [({}, ""), (OWN_TLS, "logins")], ids=["secure", "own-ca"]
)
def test_the_members_and_the_clients_use_tls(tmp_path, changes, left_out):
    file = write_starter(tmp_path, PATIENT | changes)
    command = ["rehearse", "--config", file, "--rate", "5", "--output", "json"]
    output = subprocess.check_output([sys.executable, "-m", "quorumshift.cli.main", *command])
    result = json.loads(output)
    assert (result["outcome"], result["versionServed"]) == ("Deployed", "2")
    assert result["leftOut"] == left_out
    assert result["writes"]["acknowledged"] > 0 < result["grpc"]["acknowledged"]
    logs = "".join(log.read_text() for log in Path(result["logs"]).glob("tasks/*.log"))
    assert set(re.findall(r"(https?)://[\d.]+:2380", logs)) == {"https"}
