"""Tests how the client gets an authentication token for a learner.

etcd 3.5.28 and later require authentication for a status request, but a learner can't issue tokens.
No package registry has such an etcd, so two fake servers follow its source (``interceptor.go``,
``simple_token.go``): a learner accepts only the tokens that were issued after it joined.
"""

import contextlib
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from awsstage.core.block import take_block
from quorumshift.adapters import http as json_http
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import NoReply
from quorumshift.servers.etcd.client import EtcdClient
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server

_STATUS, _SIGN_IN = "/v3/maintenance/status", "/v3/auth/authenticate"
ROOT = NodeCredentials(username="root", password="not-a-secret")  # not a real password


class FakeCluster:
    """A voter and a learner. ``tokens`` lists the tokens that the voter has issued, and
    ``known_to_learner`` those that the learner accepts."""

    def __init__(self, voter: str, learner: str) -> None:
        self.voter, self.learner = voter, learner
        self.tokens: list[str] = []
        self.known_to_learner: set[str] = set()

    def respond_at(self, address: str) -> Any:
        def respond(method: str, path: str, body: Any, token: str = "") -> Answer:
            return self._answer(address, path, token)

        return respond

    def _answer(self, address: str, path: str, token: str) -> Answer:
        if path == _SIGN_IN and address == self.learner:
            return 503, {"message": "etcdserver: rpc not supported for learner"}
        if path == _SIGN_IN:
            self.tokens.append(f"token-{len(self.tokens)}")
            self.known_to_learner.add(self.tokens[-1])  # through the log
            return 200, {"token": self.tokens[-1]}
        valid_tokens = self.tokens if address == self.voter else self.known_to_learner
        if token not in valid_tokens:
            return 401, {"message": "etcdserver: invalid auth token"}
        return 200, {"header": {"member_id": "7"}, "isLearner": address == self.learner}


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    block = take_block()
    fake_cluster = FakeCluster(block.task(0), block.task(1))
    with contextlib.ExitStack() as servers:
        servers.enter_context(contextlib.closing(block.lock))
        for address in (fake_cluster.voter, fake_cluster.learner):
            server = start_json_server(address, fake_cluster.respond_at(address), with_token=True)
            servers.callback(server.server_close)
            servers.callback(server.shutdown)
        yield fake_cluster


def test_client_gets_a_new_token_from_a_voter_when_a_learner_rejects_its_token(
    cluster: FakeCluster,
) -> None:
    client = EtcdClient(PORT, Access(lambda: ROOT))
    assert client.post(cluster.voter, _STATUS, {}, REQUEST_TIMEOUT).ok
    cluster.known_to_learner.clear()  # the learner joins now, from a snapshot
    said = client.post(cluster.learner, _STATUS, {}, REQUEST_TIMEOUT)
    assert (said.ok, said.body.get("isLearner")) == (True, True)
    assert client.post(cluster.voter, _STATUS, {}, REQUEST_TIMEOUT).ok
    assert len(cluster.tokens) == 2


def test_authentication_fails_when_the_client_knows_only_a_learner(cluster: FakeCluster) -> None:
    said = EtcdClient(PORT, Access(lambda: ROOT)).post(
        cluster.learner, _STATUS, {}, REQUEST_TIMEOUT
    )
    assert "not supported for learner" in said.message


def test_client_stops_asking_voters_for_a_learners_token_after_the_timeout(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a quorum, each voter would use up the whole timeout."""
    client, post = EtcdClient(PORT, Access(lambda: ROOT)), json_http.post
    voters, asked, now = [cluster.voter, "127.0.0.2", "127.0.0.3"], [], [1000.0]

    def no_quorum(address: str, port: int, path: str, body: Any, seconds: float, *rest: Any) -> Any:
        if address == cluster.learner:
            return post(address, port, path, body, seconds, *rest)
        if path != _SIGN_IN:
            return post(cluster.voter, port, path, body, seconds, *rest)
        asked.append(address)
        now[0] += seconds
        raise NoReply("timed out")

    assert client.post(cluster.voter, _STATUS, {}, REQUEST_TIMEOUT).ok
    monkeypatch.setattr(json_http, "post", no_quorum)
    monkeypatch.setattr(f"{EtcdClient.__module__}.time", SimpleNamespace(monotonic=lambda: now[0]))
    assert all(client.post(one, _STATUS, {}, REQUEST_TIMEOUT).ok for one in voters)
    cluster.known_to_learner.clear()
    assert not client.post(cluster.learner, _STATUS, {}, REQUEST_TIMEOUT).ok
    assert asked == [cluster.voter]
