"""Tests that a fault in the guard's own network path isn't mistaken for an outage of the cluster.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``declared`` (a declared server) and ``outside`` (another tool deploys).
Faults include
``bad:hangs@0+N`` (new voters hang after N seconds) and ``chain@0+N`` (services are updated in turn,
N seconds apart). With the fault ``bad:joins@0``, new nodes never join, and with ``anonymous@0``,
followers don't report who leads. Revision 11 is the old one, and new ones start at 12. The first
argument of ``run`` and ``json`` is the expected exit code.

In ``world``, ``service`` is ECS. ``message(TEXT)`` is the last notification with TEXT in its
subject.
"""

import pytest

from guard_tests.simulations.terminal import terminal
from quorumshift.servers.statuses import UnreachableReason
from quorumshift_guard.servers.zookeeper.nodes import Ensemble, Server, Status, combine_answers

pytestmark = pytest.mark.extended

UNREACHABLE_LEADER = "leader@0#2 unreachable@0+1500"
"""node-3 leads and is healthy, but the guard can't reach it for 1,500 seconds."""
ADVICE = "check the network path from the guard's Lambda functions to node-3"


def respond_like_zookeeper(world):
    """Pass the simulated nodes' state through the real ZooKeeper adapter."""
    cluster = world.cluster
    servers = {
        node.raft_id: Server(f"{name}.sample.local", ":2888:3888", "", votes=True)
        for name, node in world.service.nodes.items()
    }

    def ask(address):
        node = cluster.at(address)
        if address in world.unreachable or not (node and node.up and cluster.leads()):
            return UnreachableReason(f"{address}: timed out")
        mode = "leader" if node.raft_id == cluster.leader else "follower"
        zxid = cluster.term << 32 | node.applied
        return Status(address, node.raft_id, mode, zxid, Ensemble(servers, 1), 0, "")

    def observe(addresses):
        return combine_answers({address: ask(address) for address in addresses}, static=True)[0]

    world._observe = observe


def test_a_deployment_waits_while_the_zookeeper_leader_is_unreachable(tmp_path):
    faults = f"{UNREACHABLE_LEADER} bad:hangs@0+200 chain@0+20"
    with terminal("static,outside", tmp_path, faults) as cli:
        respond_like_zookeeper(cli.world)
        cli.world.deploy_as_team()
        cli.wait(960)
        assert cli.revisions() == ["11"] * 3
        alert = cli.message("waits")
        assert "node-3 did not respond" in alert
        assert ADVICE in alert
        assert "DOWN" not in alert  # as in "The cluster is DOWN" or "may be DOWN"
        assert ADVICE in cli.json(0, "status")["next"]


@pytest.mark.parametrize("followers", ["", "anonymous@0"], ids=["etcd", "ZooKeeper"])
def test_an_unreachable_leader_is_reported_between_deployments(followers, tmp_path):
    with terminal("static,outside", tmp_path, f"{UNREACHABLE_LEADER} {followers}") as cli:
        cli.wait(1900)
        assert [subject for _, subject, _ in cli.world.aws.messages] == [
            "shop: the Raft cluster is not healthy",
            "shop: the Raft cluster is healthy again",
        ]
        assert "node-3 did not respond" in cli.message("not healthy")
        assert ADVICE in cli.message("not healthy")


def test_status_advises_checking_clients_before_unlock_when_no_node_responds(tmp_path):
    faults = " ".join(f"unreachable@0+900#{node}" for node in range(3))
    with terminal("static,outside", tmp_path, faults) as cli:
        cli.somebody_deploys()
        cli.wait(120)
        advice = cli.json(0, "status")["next"]
        assert advice.startswith("check whether your clients can use the cluster")
        assert "Only if they confirm an outage" in advice.partition("`quorumshift unlock")[0]
        assert advice in cli.message("waits for nodes")


@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("static", id="built-in server"),
        pytest.param("static,declared", id="declared server"),
    ],
)
def test_status_names_the_node_that_a_deployment_is_waiting_for(shape, tmp_path):
    with terminal(f"{shape},outside", tmp_path, "bad:joins@0 chain@0+20") as cli:
        cli.world.deploy_as_team()
        cli.wait(120)
        status = cli.json(0, "status")
        assert "check the logs for node-1" in status["next"]
        assert status["nextCommand"] == "quorumshift watch"


def test_status_does_not_say_nothing_to_do_while_a_declared_node_has_no_task(tmp_path):
    with terminal("static,declared,outside", tmp_path) as cli:
        # ECS can't place any new task.
        cli.world.service.no_room.update(cli.world.service.counts)
        cli.somebody_deploys()
        cli.wait(120)
        assert "if the cluster stays unhealthy" in cli.json(0, "status")["next"]


def test_status_has_nothing_to_do_while_a_healthy_node_bakes(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.somebody_deploys()
        cli.wait(120)
        assert cli.json(0, "status")["next"].startswith("nothing to do")
