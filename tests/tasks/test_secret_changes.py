"""A corrected ``raft.secret`` applies to the next invocation of a warm Lambda function."""

import functools
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import tasks.wiring
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.errors import Transient


@pytest.fixture
def secret(monkeypatch):
    read = Mock(return_value=NodeCredentials(username="root", password="old"))
    app = SimpleNamespace(access=Access(read))
    monkeypatch.setenv("QUORUMSHIFT_RAFT_SECRET", "orders/raft")
    monkeypatch.setattr(tasks.wiring, "wiring", functools.cache(lambda: app))
    return read


@tasks.wiring.answers_ping
def use_the_password_twice(event, context):
    access = tasks.wiring.wiring().access
    access.refresh()
    access.refresh()
    return access.known.password


def test_each_invocation_reads_the_secret_once(secret):
    assert use_the_password_twice({}, None) == "old"
    secret.return_value = NodeCredentials(username="root", password="new")
    assert use_the_password_twice({}, None) == "new"
    assert secret.call_count == 2


def test_an_outage_of_secrets_manager_delays_only_one_invocation(secret):
    use_the_password_twice({}, None)
    secret.side_effect = Transient("timed out")
    assert [use_the_password_twice({}, None) for _ in range(3)] == ["old"] * 3
    assert secret.call_count == 2
