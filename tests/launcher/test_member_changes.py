"""Tests where the launcher sends gRPC clients while its member is promoted or removed."""

import asyncio
import contextlib
import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from quorumshift import starter
from quorumshift.adapters.access import Access
from quorumshift.adapters.launcher_checks import LauncherChecks
from quorumshift.config import load
from quorumshift.config.settings import Settings
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.launcher import wire
from quorumshift.launcher.listener import Listener
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd import KIND
from quorumshift.servers.etcd.launcher.client import Gateway, Leader, Member, View
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.launcher.frames import ACK, DATA, END_STREAM, PING, RawClient
from tests.launcher.tasks import (
    build_etcdctl_command,
    launch_fleet,
    put_key,
    run_command,
)
from tests.rehearsal.fleet import find_etcd_leader, get_etcd_status, list_etcd_members, until

pytestmark = pytest.mark.extended

CONTROL_PORT, CLOSED_PORT = 2381, 2382
REDIRECTED = "sending gRPC clients to the leader"
STILL_OPEN = "connections still have open calls"


def find_serving_member(address):
    """Return the ID of the member that serves a new gRPC connection to this task."""
    output = run_command(build_etcdctl_command(address, "endpoint", "status", "-w=json")).stdout
    return str(json.loads(output)[0]["Status"]["header"]["member_id"])


def build_raft(folder, **changes):
    """Return the client that the Lambda functions of the etcd starter use."""
    file = folder / starter.CONFIGURATION
    file.write_bytes(starter.build_files("etcd", "orders")[file.name])
    return KIND.client(
        replace(Settings.unprovisioned(load(file, {"raft.secure": False})), **changes),
        Access(),
        None,
    )


def test_a_member_that_has_not_applied_its_promotion_gets_no_clients(tmp_path):
    """Two fake members answer every request with their own status."""
    learners = {"2"}

    def fake_etcd(raft_id):
        async def serve(channel):
            client = wire.Incoming(channel)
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
        with (
            Proxy(Task(own, "", 8080, 2379, 2380, 2381, 30), view).listen(),
            Listener(leader, 2379, fake_etcd("1")),
            Listener(own, 2379, fake_etcd("2")),
        ):
            before = await ask(own)
            learners.clear()
            return before, await ask(own)

    with launch_fleet(tmp_path, 0) as fleet:
        block = fleet.world.block
        assert asyncio.run(list_serving_members(block.task(0), block.task(1))) == ("1", "2")


@pytest.mark.slow
def test_clients_leave_a_member_whose_removal_is_announced_and_return_if_it_stays(tmp_path):
    with launch_fleet(tmp_path, 2) as fleet:
        ids = {address: get_etcd_status(address).raft_id for address in fleet.tasks}
        leader = until(lambda: find_etcd_leader(list(ids)))
        (follower,) = set(ids) - {leader}

        until(lambda: find_serving_member(follower) == ids[follower])
        with RawClient(follower) as client:  # it never confirms the GOAWAY
            LauncherChecks(CONTROL_PORT, Access()).redirect_clients(follower)
            assert client.receives_graceful_goaway()
        assert f"1 {STILL_OPEN}" in fleet.log(follower).read_text()
        assert find_serving_member(follower) == ids[leader]
        until(lambda: find_serving_member(follower) == ids[follower])


def test_an_announced_removal_waits_for_an_open_call_but_not_for_a_watch(tmp_path):
    with launch_fleet(tmp_path, 1) as fleet, ThreadPoolExecutor() as pool:
        (address,) = fleet.tasks
        redirect = LauncherChecks(CONTROL_PORT, Access()).redirect_clients
        with RawClient(address) as watcher, RawClient(address) as reader:
            watcher.begin_call("Watch/Watch")
            watcher.send_key(b"key", is_watch=True)
            watcher.read_until(DATA)
            reader.begin_call("KV/Range")
            redirecting = pool.submit(redirect, address)
            for client in (watcher, reader):
                assert client.receives_graceful_goaway()
                client.send(PING, ACK, 0, client.read_until(PING))
            assert put_key(address, "key", "value") == 200
            assert not redirecting.done()
            reader.send_key(b"key", END_STREAM)
            redirecting.result()
            assert b"value" in reader.read_until(DATA)
            assert STILL_OPEN not in fleet.log(address).read_text()


@pytest.mark.slow
def test_a_removal_is_announced_only_to_a_launcher_and_does_not_depend_on_it(tmp_path):
    with launch_fleet(tmp_path, 4) as fleet:
        ids = {address: get_etcd_status(address).raft_id for address in fleet.tasks}
        leader = until(lambda: find_etcd_leader(list(ids)))
        followers = iter(set(ids) - {leader})

        def is_removal_announced(**changes):
            address = next(followers)

            def is_removed():
                with contextlib.suppress(Transient):  # etcd refuses for 5 s after it starts
                    build_raft(tmp_path, **changes).remove(ids[address], [leader, address])
                    return True

            until(is_removed)
            return REDIRECTED in fleet.log(address).read_text()

        with pytest.raises(ChangeRefused, match="is now the leader"):
            build_raft(tmp_path).remove(ids[leader], list(ids))
        assert REDIRECTED not in fleet.log(leader).read_text()

        assert is_removal_announced()
        assert not is_removal_announced(launcher=False)
        assert not is_removal_announced(bootstrap_port=CLOSED_PORT)
        assert list(list_etcd_members(leader)) == [leader]
