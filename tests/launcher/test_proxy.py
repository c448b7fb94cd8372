"""Tests the launcher's proxy on port 8080: any task serves clients, and sends each request to the
right member.

A task listens on 8080 (the proxy, which the helpers call by default), 2379 (etcd clients), 2380
(peers) and 2381 (control). ``launch_fleet(path, n)`` starts a cluster of n tasks.
``fleet.listening()`` starts another task, which isn't a member, and returns its address.
"""

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
from http import client as http_client

import pytest
from google.protobuf.empty_pb2 import Empty
from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from quorumshift.launcher import wire
from quorumshift.launcher.listener import Listener
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.launcher.client import Gateway, Leader, View
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.launcher.frames import RawClient
from tests.launcher.tasks import (
    b64,
    build_etcdctl_command,
    get_key,
    launch_fleet,
    put_key,
    request_json,
    run_command,
)
from tests.rehearsal.fleet import change_membership, find_etcd_leader, get_etcd_status, until

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def outside(tmp_path_factory):
    """The address of a task that isn't a member, and forwards requests to a single-node cluster."""
    with launch_fleet(tmp_path_factory.mktemp("outside"), 1) as fleet:
        yield fleet.listening()


def test_proxy_forwards_json_requests_and_etcd_errors_without_closing_the_connection(outside):
    connection = http_client.HTTPConnection(outside, 8080)
    long = b64("x" * 1_000_000)

    def post(path, body, **how):
        connection.request("POST", path, body, **how)
        response = connection.getresponse()
        assert not response.will_close
        return response.status, json.load(response)

    pieces = iter([b'{"key":"bG9uZw==",', f'"value":"{long}"}}'.encode()])  # the key is "long"
    assert post("/v3/kv/put", pieces, encode_chunked=True)[0] == 200
    assert post("/v3/kv/range", '{"key":"bG9uZw=="}')[1]["kvs"][0]["value"] == long
    code, answer = post("/v3/kv/put", "{}")
    assert (code, answer["message"]) == (400, "etcdserver: key is not provided")
    assert post("/v3/lease/grant", '{"TTL":60}')[1]["TTL"] == "60"


def test_proxy_streams_json_watch_events(outside):
    connection = http_client.HTTPConnection(outside, 8080)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("w")}}))
    events = connection.getresponse()
    assert json.loads(events.readline())["result"]["created"]
    put_key(outside, "w", "seen")
    assert json.loads(events.readline())["result"]["events"][0]["kv"]["value"] == b64("seen")


def test_proxy_forwards_grpc_requests_from_etcdctl(outside):
    assert run_command(build_etcdctl_command(outside, "put", "grpc", "works")).stdout == "OK\n"
    assert get_key(outside, "grpc") == "works"


@pytest.mark.parametrize(
    "sent",
    [
        b"nonsense\r\n\r\n",
        b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n",
        b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ],
)
def test_malformed_http_request_gets_status_400(outside, sent):
    with socket.create_connection((outside, 8080)) as connection:
        connection.sendall(sent)
        assert connection.recv(100).startswith(b"HTTP/1.1 400 ")
    assert request_json(outside, "/livez")[0] == 200


def test_non_member_task_rejects_a_defragment_request_instead_of_forwarding_it(outside):
    code, answer = request_json(outside, "/v3/maintenance/defragment", {})
    assert code == 503
    assert f"task {outside} is not running an etcd member" in answer["error"]
    assert request_json(outside, "/health")[0] == 200


def test_clients_share_no_connection_to_etcd(tmp_path):
    """A fake etcd responds with the request's source port, which identifies the connection."""

    async def etcd(channel):
        client = wire.Incoming(channel)
        while await client.request():
            await client.body(100)
            client.respond_json(200, channel.socket.getpeername()[1])

    async def ports(address):
        view = View(Gateway(2379), None)
        view._elect(Leader("1", address, 1))
        proxy = Proxy(Task(address, "", 8080, 2379, 2380, 2381, 30), view)
        one, other = Gateway(8080), Gateway(8080)
        with (
            proxy.listen(),
            Listener(address, 2379, etcd),
            contextlib.closing(one),
            contextlib.closing(other),
        ):
            return [await by.post(address, "/v3/kv/put", b"") for by in (one, other, one)]

    with launch_fleet(tmp_path, 0) as fleet:
        first, other, again = asyncio.run(ports(fleet.world.block.task(0)))
    assert first == again != other


def test_launcher_runs_no_proxy_when_the_service_port_is_etcds_client_port(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.start(QUORUMSHIFT_SERVICE_PORT="2379")
        fleet.says(address, "waiting to be added")
        # Status 0 means that the connection was refused.
        assert request_json(address, "/livez", port=2379) == (0, None), (
            "a client tries the next address"
        )
        fleet.bootstrap()
        until(lambda: put_key(address, "key", "value", port=2379) == 200)


def send_grpc_health_check(address):
    """Send a load balancer's gRPC health check, and return its status. A healthy etcd returns
    UNIMPLEMENTED."""

    async def ask():
        async with Channel(address, 8080) as channel:
            with pytest.raises(GRPCError) as raised:
                await UnaryUnaryMethod(channel, "/AWS.ALB/healthcheck", Empty, Empty)(Empty())
            return raised.value.status

    return asyncio.run(ask())


@pytest.mark.slow
def test_grpc_health_check_returns_unavailable_before_bootstrap_or_if_etcd_is_frozen(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.listening()
        assert send_grpc_health_check(address) is Status.UNAVAILABLE
        fleet.bootstrap()
        until(lambda: send_grpc_health_check(address) is Status.UNIMPLEMENTED)
        os.kill(fleet.etcd(address), signal.SIGSTOP)
        assert send_grpc_health_check(address) is Status.UNAVAILABLE


def test_voter_serves_its_own_status_and_a_grpc_watch_survives_its_removal(tmp_path):
    """Also checks that a connection that a non-member relays to the leader gets a GOAWAY when the
    leader changes."""
    with launch_fleet(tmp_path, 2) as fleet:
        old = until(lambda: find_etcd_leader(list(fleet.tasks)))
        (new,) = set(fleet.tasks) - {old}

        def answers_for_itself(address):
            shown = json.loads(
                run_command(build_etcdctl_command(address, "endpoint", "status", "-w=json")).stdout
            )
            answers = shown[0]["Status"], request_json(address, "/v3/maintenance/status", {})[1]
            return {str(one["header"]["member_id"]) for one in answers} == {
                get_etcd_status(address).raft_id
            }

        until(lambda: answers_for_itself(old) and answers_for_itself(new))
        outside = fleet.listening()
        command = build_etcdctl_command(old, "watch", "--rev=1", "key")
        with (
            subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={}) as watch,
            contextlib.ExitStack() as stack,
        ):
            stack.callback(watch.kill)

            def sees(value):
                assert run_command(build_etcdctl_command(old, "put", "key", value)).returncode == 0
                lines = [watch.stdout.readline() for _ in range(3)]
                return lines == ["PUT\n", "key\n", f"{value}\n"]

            assert sees("before")
            until(lambda: get_key(outside, "key") == "before")
            to_leader = stack.enter_context(RawClient(outside))
            target = {"targetID": get_etcd_status(new).raft_id}
            assert request_json(new, "/v3/maintenance/transfer-leadership", target)[0] == 200
            assert to_leader.receives_graceful_goaway()
            change_membership(new, "remove", ID=get_etcd_status(old).raft_id)
            fleet.says(old, "this member was removed")
            assert sees("after")
