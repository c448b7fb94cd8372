"""Tests the relay that injects network faults between etcd members: partitions and a lagging
learner."""

import asyncio
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from urllib import request

import pytest

from quorumshift.servers.etcd.launcher.client import Declined, Gateway, NoAnswer, Status
from quorumshift_rehearsal.faults.peer_cuts import CannotCut, PeerCuts
from tests.rehearsal.fleet import (
    Fleet,
    call_etcd,
    change_membership,
    find_etcd_leader,
    get_etcd_status,
    run_fleet,
    sees_leader,
    send_http_request,
    until,
)

# The relay by itself; this process plays the etcd behind it and the one that calls


async def send_and_receive(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, question: bytes = b""
) -> bytes | None:
    """Return the reply, or ``None`` after a timeout."""
    writer.write(question)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(0.3):
            return await reader.read(1000)
    return None


# Partitions of a cluster


@pytest.fixture
def relayed(tmp_path: Path) -> Iterator[Fleet]:
    """A three-node cluster in which each node's peer traffic passes through a relay."""
    with run_fleet(tmp_path, behaviour="relayed") as fleet:
        yield fleet


@pytest.mark.slow
def test_partitioned_leader_steps_down_and_follows_the_new_leader_after_healing(
    relayed: Fleet,
) -> None:
    nodes = list(relayed.tasks)
    old = until(lambda: find_etcd_leader(nodes))
    rest = [address for address in nodes if address != old]
    cuts = PeerCuts(relayed.world)
    cuts.cut(old)
    until(lambda: require_status(old).leader is None)
    new = until(lambda: find_etcd_leader(rest))
    for address in nodes:  # the cut one is reached by clients, and reaches the others as a client
        assert send_http_request("PUT", address, "/kv/written-by", address)[0] == 200
        assert send_http_request("GET", rest[0], "/kv/written-by")[1]["value"] == address
    assert require_status(old).index < require_status(new).index
    cuts.mend(old)
    until(lambda: require_status(old).leader == require_status(new).raft_id)
    until(lambda: require_status(old).applied >= require_status(new).index)
    assert find_etcd_leader(nodes) == new


@pytest.mark.slow
def test_a_node_without_a_relay_cannot_be_cut_off(tmp_path: Path) -> None:
    with run_fleet(tmp_path, size=1) as fleet:
        (address,) = fleet.tasks
        with pytest.raises(CannotCut, match=f"{address}, which has no relay"):
            PeerCuts(fleet.world).cut(address)


def require_status(address: str) -> Status:
    node_status = get_etcd_status(address)
    assert node_status is not None
    return node_status


def read_metric(address: str, name: str) -> dict[str, float]:
    """Return a metric's values, keyed by its last label, which is a peer's Raft ID in
    hexadecimal."""
    with request.urlopen(f"http://{address}:2379/metrics", timeout=5) as answer:
        lines = answer.read().decode().splitlines()
    samples = (line.rpartition(" ") for line in lines if line.startswith(f"{name}{{"))
    return {series.split('"')[-2]: float(value) for series, _, value in samples}


# A learner that stays behind


@pytest.mark.slow
def test_slow_learner_joins_but_never_catches_up_enough_to_be_promoted(relayed: Fleet) -> None:
    via = until(lambda: find_etcd_leader(list(relayed.tasks)))
    write_keys(via, 0, 300)
    green = relayed.start(version="2", behaviour="slow-learner")
    until(lambda: sees_leader(green))
    raft_id = change_membership(via, "add", peerURLs=[f"http://{green}:2380"], isLearner=True)[
        "member"
    ]["ID"]
    until(lambda: "starting etcd with members" in relayed.log(green).read_text())
    peer = f"{int(raft_id):x}"
    until(
        lambda: read_metric(via, "etcd_network_active_peers").get(peer)
    )  # it gets the log from now on
    for turn in range(1, 6):
        write_keys(via, turn * 300, 50)
        assert call_etcd(lambda gateway: is_behind(gateway, via, raft_id))
        assert not call_etcd(lambda gateway: is_responding(gateway, green))
    assert sees_leader(green)  # its front forwards all the while
    change_membership(via, "remove", ID=raft_id)
    until(lambda: "this member was removed" in relayed.log(green).read_text())


def write_keys(address: str, first: int, count: int) -> None:
    """Write ``count`` keys of the size that the load generator uses."""

    async def put(gateway: Gateway) -> None:
        for number in range(first, first + count):
            await gateway.post(
                address,
                "/v3/kv/put",
                json.dumps({"key": f"a2V5{number:08d}", "value": "dmFs" * 11}).encode(),
            )

    call_etcd(put)


async def is_behind(gateway: Gateway, via: str, raft_id: str) -> bool:
    """Return whether the leader refuses to promote the learner because its log is behind."""
    try:
        body = json.dumps({"ID": raft_id}).encode()
        await gateway.call(via, "/v3/cluster/member/promote", body, 3.0)
    except Declined as refusal:
        return "in sync with leader" in str(refusal)
    return False


async def is_responding(gateway: Gateway, address: str) -> bool:
    try:
        await gateway.status(address, 0.5)
    except NoAnswer:
        return False
    return True
