"""Tests which requests the launcher's proxy retries when the leader dies without responding.

A put is retried only if no reader could notice. A real etcd holds the data. A relay in front of it
acts as the leader that dies, either before or after it has passed the request on.

A task listens on 8080 (the proxy, which the helpers call by default), 2379 (etcd clients), 2380
(peers) and 2381 (control).
"""

import asyncio
import json

import pytest

from quorumshift.launcher import wire
from quorumshift.launcher.listener import Listener
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.launcher.client import (
    SIGN_IN,
    Gateway,
    Leader,
    NoAnswer,
    Unauthenticated,
    View,
)
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.launcher.tasks import b64, get_key, launch_fleet, put_key, request_json

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with launch_fleet(tmp_path_factory.mktemp("forward"), 1) as fleet:
        yield fleet


async def read_request(channel):
    client = wire.Incoming(channel)
    await client.request()
    await client.body(1000)


def send_to_dying_leader(
    fleet, key, *, applied, meanwhile=lambda etcd: None, path="/v3/kv/put", term=10**6
):
    """Send a request for ``key`` with the value "ours" through a proxy whose leader dies, and
    return the HTTP status that the client gets.

    ``applied``: whether the request reaches etcd before the leader dies.
    ``meanwhile``: called with etcd's address before the next leader is elected.
    ``term``: the next leader's term. The dying leader's is 1000.
    """
    (etcd,) = fleet.tasks
    dying = fleet.world.block.task(100)
    body = {"key": b64(key), "value": b64("ours")}

    async def run_scenario():
        view = View(Gateway(2379), None)
        proxy = Proxy(Task(dying, "", 8080, 2379, 2380, 2381, 30), view)

        async def ask(path, body):
            return (await asyncio.to_thread(request_json, dying, path, body))[0]

        async def die(channel):
            await read_request(channel)
            if applied:
                request_json(etcd, path, body, port=2379)
            meanwhile(etcd)
            view._elect(Leader("next", etcd, term))

        view._elect(Leader("first", etcd, 100))
        with proxy.listen(), Listener(dying, 2379, die):
            assert await ask("/v3/kv/range", {"key": b64("any")}) == 200
            view._elect(Leader("dying", dying, 1000))
            return await ask(path, body)

    return asyncio.run(run_scenario())


def count_writes(fleet, key):
    """Return the key's etcd ``version``, which counts the writes since the key was created."""
    (etcd,) = fleet.tasks
    return int(request_json(etcd, "/v3/kv/range", {"key": b64(key)})[1]["kvs"][0]["version"])


def test_a_put_that_was_not_applied_is_sent_again(fleet):
    (etcd,) = fleet.tasks
    put_key(etcd, "lost", "ours")  # an earlier write of the same value

    def busy(etcd):
        # The proxy searches the history 128 revisions at a time, so this takes a second batch.
        return [put_key(etcd, "other", "x", port=2379) for _ in range(130)]

    assert send_to_dying_leader(fleet, "lost", applied=False, meanwhile=busy) == 200
    assert count_writes(fleet, "lost") == 2  # the earlier write and the retry


def test_applied_put_is_acknowledged_if_the_key_has_not_changed_since(fleet):
    assert send_to_dying_leader(fleet, "newest", applied=True) == 200
    assert get_key(next(iter(fleet.tasks)), "newest") == "ours"


def test_unanswered_put_fails_instead_of_overwriting_a_later_put(fleet):

    def later(etcd):
        return put_key(etcd, "overwritten", "theirs")

    assert send_to_dying_leader(fleet, "overwritten", applied=True, meanwhile=later) == 503
    assert get_key(next(iter(fleet.tasks)), "overwritten") == "theirs"


def test_unanswered_put_fails_instead_of_undoing_a_later_delete(fleet):

    def later(etcd):
        return request_json(etcd, "/v3/kv/deleterange", {"key": b64("deleted")})

    assert send_to_dying_leader(fleet, "deleted", applied=True, meanwhile=later) == 503
    assert get_key(next(iter(fleet.tasks)), "deleted") is None


def test_an_unanswered_put_is_not_repeated_after_the_history_is_compacted(fleet):
    def compacted(etcd):
        put_key(etcd, "other", "1")
        revision = request_json(etcd, "/v3/kv/put", {"key": b64("other")})[1]["header"]["revision"]
        assert request_json(etcd, "/v3/kv/compaction", {"revision": revision})[0] == 200

    assert send_to_dying_leader(fleet, "compacted", applied=False, meanwhile=compacted) == 503
    assert get_key(next(iter(fleet.tasks)), "compacted") is None


def test_an_unanswered_put_is_not_repeated_without_a_later_term(fleet):
    assert send_to_dying_leader(fleet, "same-term", applied=False, term=1000) == 503


def test_unanswered_read_is_retried_but_an_unanswered_delete_is_not(fleet):
    (etcd,) = fleet.tasks
    put_key(etcd, "stays", "x")
    assert send_to_dying_leader(fleet, "stays", applied=False, path="/v3/kv/deleterange") == 503
    assert get_key(etcd, "stays") == "x"
    assert send_to_dying_leader(fleet, "stays", applied=False, path="/v3/kv/range") == 200


# The launcher's etcd client, against servers that aren't etcd.


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\n\r\n{}",
        b"HTTP/1.1 200 OK\r\n\r\n[]",
        b'HTTP/1.1 400 Bad Request\r\n\r\n{"code": 3, "error": "no"}',
        b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
        b"SSH-2.0-OpenSSH\r\n",
    ],
)
@pytest.mark.parametrize("call", [Gateway.status, Gateway.members])
def test_gateway_client_raises_no_answer_for_an_invalid_response(call, answer):
    async def stranger(channel):
        await read_request(channel)
        channel.write(answer)

    async def ask():
        with Listener("127.0.0.1", 0, stranger) as server:
            await call(Gateway(server.socket.getsockname()[1]), "127.0.0.1", 60)

    with pytest.raises(NoAnswer):
        asyncio.run(ask())


def test_gateway_client_does_not_repeat_a_rejected_password_in_every_request():
    logins = []

    async def etcd(channel):
        client = wire.Incoming(channel)
        while True:
            is_login = (await client.request()).path == SIGN_IN
            body = json.loads(await client.body(100))
            if is_login:
                logins.append(body["password"])
            reason = "authentication failed" if is_login else "user name is empty"
            client.respond_json(400, {"message": f"etcdserver: {reason}"})

    async def poll():
        with Listener("127.0.0.1", 0, etcd) as server:
            gateway = Gateway(server.socket.getsockname()[1], user="root:old")
            for lent_login in ("", "", "root:lent", "root:lent"):
                gateway.borrow_login(lent_login)
                with pytest.raises(Unauthenticated, match="authentication failed"):
                    await gateway.status("127.0.0.1", 60)
            gateway.close()

    asyncio.run(poll())
    assert logins == ["old", "lent"]
