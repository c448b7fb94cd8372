"""Tests that backups are never set up on a port that clients can use without a token."""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorumshift import starter
from quorumshift.config import load
from quorumshift.doctor.snapshot_access import check_snapshot_access, why_backups_would_leak
from quorumshift.domain.errors import Transient


@pytest.fixture
def shared(tmp_path):
    """An existing file in that layout, which still opens."""
    file = tmp_path / "quorumshift.toml"
    text = starter.build_files("http", "orders")[file.name].decode()
    file.write_text(text.replace("port = 8081", "port = 8080"))
    return load(file, {})


def edit(configuration, **keys):
    return replace(configuration, raft=replace(configuration.raft, **keys))


def with_secret(value):
    def read(**_):
        if isinstance(value, Exception):
            raise value
        return {"SecretString": json.dumps(value)}

    return lambda _: SimpleNamespace(get_secret_value=read)


def test_backups_are_not_added_on_the_clients_port(shared):
    for installed in (None, edit(shared, snapshot_days=0), edit(shared, secret="dropped")):
        assert "every client could download" in why_backups_would_leak(shared, installed, None)


@pytest.mark.parametrize(
    ("secret", "refusal"),
    [
        ({"ca": "PEM"}, "has no token"),
        ({"token": ""}, "Cannot add"),
        (Transient("down"), "Cannot check"),
    ],
)
def test_only_a_token_makes_the_shared_port_safe(shared, secret, refusal):
    protected = edit(shared, secret="orders/raft")
    assert refusal in why_backups_would_leak(protected, None, with_secret(secret))
    assert why_backups_would_leak(protected, None, with_secret({"token": "t"})) == ""


def test_other_layouts_and_existing_backups_can_be_installed(shared):
    assert why_backups_would_leak(edit(shared, port=8081), None, None) == ""
    assert why_backups_would_leak(edit(shared, snapshot_days=0), None, None) == ""
    assert why_backups_would_leak(edit(shared, dialect="etcd"), None, None) == ""
    assert why_backups_would_leak(shared, shared, None) == ""


def test_doctor_fails_on_existing_backups_that_clients_can_download(shared):
    def list_failures(configuration):
        checks = Mock()
        check_snapshot_access.run(checks, SimpleNamespace(configuration=configuration), None, None)
        return [call.args[0] for call in checks.fail.call_args_list]

    assert list_failures(shared) == ["snapshot access"]
    assert list_failures(edit(shared, secret="orders/raft")) == []
