"""Tests that reads and writes stay linearizable while the network splits voters and learners."""

import contextlib
import itertools
import shutil
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.servers.bench import write_in_background
from tests.servers.packages.cluster import Cluster, parse_snapshot
from tests.servers.packages.linearizability import KEYS, History, Operation, check
from tests.servers.packages.namespaces import in_namespaces, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]
ROUTER = "10.0.0.1"


class RoutedCluster(Cluster):
    """Each node has its own network namespace. The test is their router, and reaches them all."""

    def __init__(self, directory: Path, program: str) -> None:
        super().__init__(directory, program)
        self.voters = ("10.0.0.11", "10.0.0.12", "10.0.0.13")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def spare(self, number: int) -> str:
        return f"10.0.0.{21 + number}"

    def build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        name = f"node-{address.rpartition('.')[2]}"
        run(
            f"ip netns add {name}",
            f"ip link add {name} type veth peer name eth0 netns {name}",
            f"ip address add {ROUTER} peer {address} dev {name}",
            f"ip link set {name} up",
            f"ip -n {name} address add {address} peer {ROUTER} dev eth0",
            f"ip -n {name} link set lo up",
            f"ip -n {name} link set eth0 up",
            f"ip -n {name} route add default via {ROUTER}",
        )
        return [str(shutil.which("ip")), "netns", "exec", name, self.program, address, *founders]

    @contextlib.contextmanager
    def cut(self, side: Sequence[str], other_side: Sequence[str]) -> Iterator[None]:
        """Silently drop the packets between these two groups."""
        pairs = [*itertools.product(side, other_side), *itertools.product(other_side, side)]
        rules = [f"from {source} to {target} blackhole" for source, target in pairs]
        run(*(f"ip rule add {rule}" for rule in rules))
        yield
        run(*(f"ip rule delete {rule}" for rule in rules))


@in_namespaces
def test_history_is_linearizable_across_partitions_and_crashes(program: str, folder: Path) -> None:
    cluster = RoutedCluster(folder, program)
    cluster.found(spares=0)
    learners = cluster.boot_spares(2)
    for learner in learners:
        cluster.add_learner(learner)
    nodes, history, values = (*cluster.voters, *learners), History(cluster), itertools.count()

    def write_through(address: str) -> None:
        for key in KEYS:
            cluster.wait_for(
                f"a write through {address}",
                lambda key=key: history.write(address, key, f"step-{next(values)}"),
            )

    def heal() -> tuple[str, list[str]]:
        for address in nodes:
            write_through(address)
        return cluster.split_roles()

    with contextlib.ExitStack() as clients:
        for node in nodes:  # each has its own clients, or all would end up waiting for one node
            clients.enter_context(
                write_in_background(lambda _, node=node: history.act(node, next(values)))
            )

        for _ in range(2):
            # With its learners, the old leader still reaches a majority of the members.
            leader, followers = heal()
            with cluster.cut((leader, *learners), followers):
                write_through(followers[0])
                assert not history.read(leader, KEYS[0])
                start = time.monotonic_ns()
                stale = parse_snapshot(cluster.download_snapshot(leader)[0])[KEYS[0]]
                stale_read = Operation(KEYS[0], stale, False, start, time.monotonic_ns())

            # The leader and one follower compete for the third voter.
            leader, (follower, bridge) = heal()
            with cluster.cut([leader], [follower]):
                cluster.keep_checking(lambda bridge=bridge: write_through(bridge))

            # A follower with the learners is no quorum, even after its server has restarted.
            leader, (follower, other) = heal()
            with cluster.cut((follower, *learners), (leader, other)):
                cluster.crash_and_wait(follower, *learners)
                write_through(leader)
                assert not history.write(follower, KEYS[0], "from the minority")

            heal()
            cluster.crash_and_wait(*nodes)
        heal()

    cluster.assert_same_data(nodes)
    print(f"{len(history.operations)} operations")
    assert check(history.operations) == "Ok"
    # The control: what the old leader would have returned, if it had served a read from its state.
    assert check([*history.operations, stale_read]) == "Illegal"
