"""A put whose leader dies is repeated only if no reader can tell.

A real etcd holds the data. A relay in front of it plays the leader that dies, before or after it
has passed the put on.
"""

from __future__ import annotations

import asyncio
import json

import pytest

from quorumshift.launcher import wire
from quorumshift.servers.etcd.launcher.client import Gateway, Leader, NoAnswer, View
from quorumshift.servers.etcd.launcher.proxy import Forwarder
from tests.launcher.tasks import b64, call, get, launched, put


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with launched(tmp_path_factory.mktemp("forward"), 1) as fleet:
        yield fleet


class Client:
    def __init__(self):
        self.answer = b""

    def write(self, data):
        self.answer += data


def forwarded(fleet, key, *, applied, meanwhile=lambda etcd: None, path="/v3/kv/put", term=10**6):
    """The status that the client gets. ``term``: of the next leader."""
    (etcd,) = fleet.tasks
    dying = fleet.world.block.task(100)
    body = {"key": b64(key), "value": b64("ours")}

    async def play():
        gateway = Gateway(2379)
        view = View(gateway, None)
        forwarder = Forwarder(view, wire.Connections(2379), gateway)

        async def ask(path, body):
            client, head = Client(), wire.Head(f"POST {path} HTTP/1.1", (("Host", "etcd"),))
            await forwarder.forward(head, json.dumps(body).encode(), client, False)
            return int(client.answer.split()[1])

        async def die(reader, _writer):
            await wire.read_body(await wire.read_head(reader), reader, 1000)
            if applied:
                call(etcd, path, body, port=2379)
            meanwhile(etcd)
            view._elect(Leader("next", etcd, term))

        view._elect(Leader("first", etcd, 100))
        assert await ask("/v3/kv/range", {"key": b64("any")}) == 200
        view._elect(Leader("dying", dying, 1000))
        async with await wire.serve(dying, 2379, die):
            return await ask(path, body)

    return asyncio.run(play())


def version(fleet, key):
    (etcd,) = fleet.tasks
    return int(call(etcd, "/v3/kv/range", {"key": b64(key)})[1]["kvs"][0]["version"])


def test_a_put_that_was_not_applied_is_sent_again(fleet):
    (etcd,) = fleet.tasks
    put(etcd, "lost", "ours")  # the same value, but before

    def busy(etcd):
        return [put(etcd, "other", "x", port=2379) for _ in range(130)]

    assert forwarded(fleet, "lost", applied=False, meanwhile=busy) == 200
    assert version(fleet, "lost") == 2


def test_a_put_that_is_the_newest_change_is_acknowledged(fleet):
    assert forwarded(fleet, "newest", applied=True) == 200
    assert get(next(iter(fleet.tasks)), "newest") == "ours"


def test_it_never_undoes_a_later_put(fleet):

    def later(etcd):
        return put(etcd, "overwritten", "theirs")

    assert forwarded(fleet, "overwritten", applied=True, meanwhile=later) == 503
    assert get(next(iter(fleet.tasks)), "overwritten") == "theirs"


def test_it_never_undoes_a_later_delete(fleet):

    def later(etcd):
        return call(etcd, "/v3/kv/deleterange", {"key": b64("deleted")})

    assert forwarded(fleet, "deleted", applied=True, meanwhile=later) == 503
    assert get(next(iter(fleet.tasks)), "deleted") is None


def test_without_the_history_it_is_not_repeated(fleet):
    def compacted(etcd):
        put(etcd, "other", "1")
        revision = call(etcd, "/v3/kv/put", {"key": b64("other")})[1]["header"]["revision"]
        assert call(etcd, "/v3/kv/compaction", {"revision": revision})[0] == 200

    assert forwarded(fleet, "compacted", applied=False, meanwhile=compacted) == 503
    assert get(next(iter(fleet.tasks)), "compacted") is None


def test_nor_without_a_later_term(fleet):
    assert forwarded(fleet, "same-term", applied=False, term=1000) == 503


def test_other_writes_are_never_repeated_and_reads_always(fleet):
    (etcd,) = fleet.tasks
    put(etcd, "stays", "x")
    assert forwarded(fleet, "stays", applied=False, path="/v3/kv/deleterange") == 503
    assert get(etcd, "stays") == "x"
    assert forwarded(fleet, "stays", applied=False, path="/v3/kv/range") == 200


# The launcher's client beside servers that are no etcd.


@pytest.mark.parametrize(
    "answer",
    [
        wire.json_response(200, {}),
        wire.json_response(200, []),
        wire.json_response(400, {"code": 3, "error": "no"}),
        b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
        b"SSH-2.0-OpenSSH\r\n",
    ],
)
@pytest.mark.parametrize("call", [Gateway.status, Gateway.members])
def test_a_strange_answer_is_no_answer(call, answer):
    async def stranger(reader, writer):
        await wire.read_body(await wire.read_head(reader), reader, 100)
        writer.write(answer)

    async def ask():
        async with await wire.serve("127.0.0.1", 0, stranger) as server:
            await call(Gateway(server.sockets[0].getsockname()[1]), "127.0.0.1", 60)

    with pytest.raises(NoAnswer):
        asyncio.run(ask())
