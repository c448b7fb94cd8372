"""Tests where the launcher sends gRPC clients while its member is promoted or removed."""

import asyncio
import json

import pytest

from quorumshift.adapters.control_port import redirect_clients
from quorumshift.domain.errors import ChangeRefused
from quorumshift.launcher import wire
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.etcd.launcher.client import Gateway, Leader, Member, View
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.launcher.tasks import (
    build_etcdctl_command,
    launch_fleet,
    open_http2_connection,
    receives_graceful_goaway,
    run_command,
)
from tests.rehearsal.fleet import find_etcd_leader, get_etcd_status, list_etcd_members, until

pytestmark = pytest.mark.extended

CONTROL_PORT, CLOSED_PORT = 2381, 2382
REDIRECTED = "sending gRPC clients to the leader"


def find_serving_member(address):
    """Return the ID of the member that serves a new gRPC connection to this task."""
    output = run_command(build_etcdctl_command(address, "endpoint", "status", "-w=json")).stdout
    return str(json.loads(output)[0]["Status"]["header"]["member_id"])


def build_raft(control_port):
    return EtcdRaft(EtcdClient(2379), timeout=10, control_port=control_port)


def test_a_member_that_has_not_applied_its_promotion_gets_no_clients(tmp_path):
    """Two fake members answer every request with their own status."""
    learners = {"2"}

    def fake_etcd(raft_id):
        async def serve(reader, writer):
            client = wire.Incoming(reader, writer)
            while await client.request():
                await client.body(100)
                header = {"member_id": raft_id, "cluster_id": "9"}
                client.respond_json(200, {"header": header, "isLearner": raft_id in learners})

        return serve

    async def ask(address):
        client = Gateway(8080)
        try:
            return (await client.post(address, "/version", b""))["header"]["member_id"]
        finally:
            client.close()

    async def list_serving_members(leader, own):
        view = View(Gateway(2379), None)
        view.members = Member("1", "leader", leader, False), Member("2", "own", own, False)
        view._elect(Leader("1", leader, 1))
        async with (
            await Proxy(Task(own, "", 8080, 2379, 2380, 2381, 30), view).listen(),
            await wire.serve(leader, 2379, fake_etcd("1")),
            await wire.serve(own, 2379, fake_etcd("2")),
        ):
            before = await ask(own)
            learners.clear()
            return before, await ask(own)

    with launch_fleet(tmp_path, 0) as fleet:
        block = fleet.world.block
        assert asyncio.run(list_serving_members(block.task(0), block.task(1))) == ("1", "2")


@pytest.mark.slow
def test_clients_leave_a_member_before_its_removal_and_return_if_it_stays(tmp_path):
    with launch_fleet(tmp_path, 3) as fleet:
        ids = {address: get_etcd_status(address).raft_id for address in fleet.tasks}
        leader = until(lambda: find_etcd_leader(list(ids)))
        first, second = set(ids) - {leader}

        until(lambda: find_serving_member(first) == ids[first])
        with open_http2_connection(first) as frames:
            redirect_clients(first, CONTROL_PORT)
            assert receives_graceful_goaway(frames)
        assert find_serving_member(first) == ids[leader]
        until(lambda: find_serving_member(first) == ids[first])

        with pytest.raises(ChangeRefused, match="is now the leader"):
            build_raft(CONTROL_PORT).remove(ids[leader], list(ids))
        assert REDIRECTED not in fleet.log(leader).read_text()

        build_raft(CONTROL_PORT).remove(ids[second], list(ids))
        fleet.says(second, REDIRECTED)
        build_raft(CLOSED_PORT).remove(ids[first], [leader, first])  # doesn't need the launcher
        assert list(list_etcd_members(leader)) == [leader]
