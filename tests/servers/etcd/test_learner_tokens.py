"""etcd 3.5.28 and later wants a user for a status, and a learner signs nobody in.

No package registry has such an etcd, so two servers act what its source does (``interceptor.go``,
``simple_token.go``): a learner knows only the tokens that were given out since it was admitted.
"""

from __future__ import annotations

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
from tests.servers.http.cluster import PATIENCE, PORT, Answer, serve

_STATUS, _SIGN_IN = "/v3/maintenance/status", "/v3/auth/authenticate"
ROOT = NodeCredentials(username="root", password="not-a-secret")  # a test's


class Cluster:
    """A voter and a learner. ``tokens``: those that the voter gave out, and, since it was admitted,
    the learner knows."""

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
        known = self.tokens if address == self.voter else self.known_to_learner
        if token not in known:
            return 401, {"message": "etcdserver: invalid auth token"}
        return 200, {"header": {"member_id": "7"}, "isLearner": address == self.learner}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    block = take_block()
    found = Cluster(block.task(0), block.task(1))
    with contextlib.ExitStack() as servers:
        servers.enter_context(contextlib.closing(block.lock))
        for address in (found.voter, found.learner):
            server = serve(address, found.respond_at(address), with_token=True)
            servers.callback(server.server_close)
            servers.callback(server.shutdown)
        yield found


def test_a_learner_gets_a_token_that_it_knows(cluster: Cluster) -> None:
    client = EtcdClient(PORT, Access(lambda: ROOT))
    assert client.post(cluster.voter, _STATUS, {}, PATIENCE).ok
    cluster.known_to_learner.clear()  # it is admitted now, and gets a snapshot
    said = client.post(cluster.learner, _STATUS, {}, PATIENCE)
    assert (said.ok, said.body.get("isLearner")) == (True, True)
    assert client.post(cluster.voter, _STATUS, {}, PATIENCE).ok
    assert len(cluster.tokens) == 2


def test_a_learner_alone_can_let_nobody_in(cluster: Cluster) -> None:
    said = EtcdClient(PORT, Access(lambda: ROOT)).post(cluster.learner, _STATUS, {}, PATIENCE)
    assert "not supported for learner" in said.message


def test_no_further_voter_is_asked_for_a_learner_when_the_time_is_over(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a quorum, each would take the whole time."""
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

    assert client.post(cluster.voter, _STATUS, {}, PATIENCE).ok
    monkeypatch.setattr(json_http, "post", no_quorum)
    monkeypatch.setattr(f"{EtcdClient.__module__}.time", SimpleNamespace(monotonic=lambda: now[0]))
    assert all(client.post(one, _STATUS, {}, PATIENCE).ok for one in voters)
    cluster.known_to_learner.clear()
    assert not client.post(cluster.learner, _STATUS, {}, PATIENCE).ok
    assert asked == [cluster.voter]
