"""Tests the Kafka adapter's rules in simulated deployments of a modelled cluster.

``Partition`` takes a topic, a number, the replicas, the in-sync replicas and
``min.insync.replicas``. Notifications about a stuck node can recommend ``quorumshift unlock`` or
``quorumshift replace``, but must not if that would lose data.
"""

from dataclasses import replace

import pytest

from guard_tests.crash.ecs import RollingAws
from guard_tests.crash.invariants import OLD
from guard_tests.crash.world import RollingWorld
from guard_tests.simulations.terminal import terminal
from quorumshift import registry
from quorumshift.adapters.access import Access
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.config import KafkaOptions
from quorumshift_guard.servers.kafka.control import KafkaNodes
from quorumshift_guard.servers.kafka.model import (
    Cluster,
    Failure,
    Metadata,
    Partition,
    Quorum,
    Server,
)
from tests.crash.aws import ALARM

pytestmark = pytest.mark.extended

ALL = (1, 2, 3)


class KafkaSimulation(RollingWorld):
    """A simulation in which another tool deploys to three services, with one broker each.

    ``replicates(node, is_old)``: whether a broker is in sync on the old or new revision.
    ``partitions``: partitions in addition to ``orders-0``, which has a replica on every broker.
    ``log_dir``, ``new_log_dir``: the data directory of the old and the new revision. ``/data`` is
    on a volume, and ``/ephemeral`` isn't.
    """

    def __init__(self, replicates, partitions=(), log_dir="/data", new_log_dir=None):
        self.replicates = replicates
        self.partitions = partitions
        self.log_dir = log_dir
        self.new_log_dir = new_log_dir or log_dir
        super().__init__(engine="rolling:static,declared,outside")
        self.original = list(self.service.tasks)

    def _make_settings(self, engine):
        return replace(super()._make_settings(engine), dialect="kafka", raft_options=KafkaOptions())

    def _wrapped(self, raft):
        return registry.engine("rolling").raft(self, ModelledNodes(self, raft))

    def log_dir_of(self, revision):
        return self.log_dir if revision == OLD else self.new_log_dir

    def play(self, minutes=60):
        """Return how the execution ended, or ``None`` if it's still running."""
        with self._wired():
            self.begin("one", {})
            self.hub.run(lambda: self.first.status not in ("NONE", "RUNNING"), minutes * 60)
            self.hub.close()
        return self.first.ended and self.first.ended.at

    @property
    def untouched(self):
        """The IDs of the brokers whose original task is still running."""
        return [
            node_id for node_id, task in enumerate(self.original, 1) if task in self.service.tasks
        ]

    @property
    def notifications(self):
        return " ".join(word for *_, text in self.aws.messages for word in text.split())


class ModelledNodes(KafkaNodes):
    def __init__(self, world, raft):
        super().__init__(KafkaClient(0, 0, KafkaOptions(), Access()), KIND.full_capabilities)
        self._world = world
        self._raft = raft

    def read_cluster(self, addresses, locked=()):
        world = self._world
        ids = {task.set.group: node_id for node_id, task in enumerate(world.original, 1)}
        responding = self._raft.observe(addresses).reports
        up = {
            ids[task.set.group]: task for task in world.service.tasks if task.address in responding
        }
        in_sync = tuple(
            node_id
            for node_id, task in up.items()
            if world.replicates(node_id, task.set.revision == OLD)
        )
        servers = {
            task.address: Server(node_id, True, (world.log_dir_of(task.set.revision),))
            for node_id, task in up.items()
        }
        orders = Partition("orders", 0, ALL, in_sync, 2, leader=min(in_sync, default=1))
        return Cluster(
            servers,
            {
                address: Failure("no response", responded=False)
                for address in addresses
                if address not in servers
            },
            Quorum(min(up, default=1), 1, frozenset(ALL), dict.fromkeys(up, 0)),
            Metadata(frozenset(up), [orders, *world.partitions]),
        )


def old_broker_2_is_out_of_sync(node, is_old):
    return not (node == 2 and is_old)


ONLY_ON_2 = [Partition("scratch", 0, (2,), (2,), 1, leader=2)]
"""A partition whose only replica is on broker 2."""


def test_a_broker_that_cannot_replicate_does_not_block_its_own_rollback():
    world = KafkaSimulation(lambda node, is_old: is_old)
    assert world.play() == "RolledBack"
    assert len(world.untouched) == 2
    assert "out of sync for partition orders-0" in world.notifications
    assert "deployment.node_minutes" in world.notifications


def test_deployment_replaces_an_out_of_sync_broker_whose_only_copy_is_on_a_volume():
    world = KafkaSimulation(old_broker_2_is_out_of_sync, partitions=ONLY_ON_2)
    assert world.play() == "Deployed"


def test_an_out_of_sync_broker_keeps_its_lock_if_stopping_it_would_delete_the_only_copy():
    world = KafkaSimulation(old_broker_2_is_out_of_sync, partitions=ONLY_ON_2, log_dir="/ephemeral")
    world.play(minutes=25)
    assert world.untouched == [1, 2, 3]
    assert "only current copy of partition scratch-0" in world.notifications
    assert "quorumshift unlock" not in world.notifications
    assert "quorumshift replace" not in world.notifications


def test_unlock_is_recommended_and_works_if_a_spare_check_blocks_the_rollback(tmp_path):
    """The released preset's ``spare`` (safe to stop) check fails everywhere while a bad broker
    runs.

    ``bad:alarm@0`` makes the new version trigger an alarm; see ``tests/crash/faults.py``.
    """
    with terminal("static,declared,outside", tmp_path, "bad:alarm@0") as cli:
        world = cli.world
        healthy_state = world.server.state

        def list_bad_nodes():
            return [task.set.group for task in world.service.tasks if task.set.revision != OLD]

        def state(address, reports):
            found = healthy_state(address, reports)
            return found and found | {"spare": not list_bad_nodes()}

        world.server.state = state
        cli.somebody_deploys()
        cli.until_ended()
        (bad,) = list_bad_nodes()
        assert f"quorumshift unlock {bad}" in world.aws.messages[-1][2]  # the last notification
        assert cli.json(0, "status")["nextCommand"] == f"quorumshift unlock {bad}"
        world.hub.looks = lambda: None  # the invariant checks don't expect an unlocked node
        cli.run(0, f"unlock {bad} --yes")
        cli.wait(300)
        assert list_bad_nodes() == []
        assert len(world.service.tasks) == 3


@pytest.mark.parametrize(("log_dir", "is_recommended"), [("/data", True), ("/ephemeral", False)])
def test_replace_is_recommended_for_a_stuck_broker_only_if_its_data_survives(
    log_dir, is_recommended
):
    world = KafkaSimulation(old_broker_2_is_out_of_sync, partitions=ONLY_ON_2, log_dir=log_dir)
    with world._wired():
        world.hub.after(600, world._keep)  # start the periodic reconciler
        world.hub.run(lambda: False, 2400)
        world.hub.close()
    assert "out of sync" in world.notifications
    assert ("quorumshift replace" in world.notifications) == is_recommended


@pytest.mark.parametrize("has_volume", [False, True], ids=["no volume", "log.dirs is not on it"])
def test_in_an_outage_unlock_is_recommended_only_for_a_broker_without_the_only_copy(
    monkeypatch, has_volume
):
    monkeypatch.setattr("quorumshift_guard.aws.images.keeps_data", lambda definition: has_volume)
    world = KafkaSimulation(
        lambda node, is_old: node == 1, partitions=ONLY_ON_2, log_dir="/ephemeral"
    )
    world.play(minutes=10)
    assert "quorumshift unlock node-3" in world.notifications
    assert "unlock node-2" not in world.notifications


def test_unlock_is_not_recommended_when_a_rollback_waits_for_the_only_copy():
    def create_topic_on_first_new_broker(node, is_old):
        if not is_old and not world.partitions:
            world.partitions = [Partition("scratch", 0, (node,), (node,), 1, leader=node)]
            world.hub.after(120, lambda: world.aws.alarms.add(ALARM))
        return True

    world = KafkaSimulation(create_topic_on_first_new_broker, log_dir="/ephemeral")
    world.play()
    assert "only current copy of partition scratch-0" in world.notifications
    assert "quorumshift unlock" not in world.notifications


class MovingAws(RollingAws):
    def _definition(self, **parameters):
        response = super()._definition(**parameters)
        definition = response["taskDefinition"]
        directory = "/data" if definition["taskDefinitionArn"] == OLD else "/data/new"
        variable = {"name": "KAFKA_LOG_DIRS", "value": directory}
        definition["containerDefinitions"][0]["environment"] = [variable]
        return response


class MovingWorld(KafkaSimulation):
    """The new revision sets another directory on the same volume."""

    aws_kind = MovingAws

    def __init__(self, replicates=lambda *_: True, partitions=()):
        super().__init__(replicates, partitions, new_log_dir="/data/new")


def test_replicated_data_can_move_to_another_directory():
    assert MovingWorld().play() == "Deployed"


def test_data_directory_change_waits_at_the_broker_with_a_partitions_only_copy():
    world = MovingWorld(partitions=ONLY_ON_2)
    assert world.play(minutes=25) is None
    assert 2 in world.untouched
    assert "changes the data directory /data to /data/new" in world.notifications
    assert "quorumshift unlock" not in world.notifications


def test_replacement_that_stores_data_outside_the_volume_is_rolled_back():
    world = KafkaSimulation(lambda *_: True, new_log_dir="/ephemeral")
    assert world.play() == "RolledBack"
    assert world.untouched == [1, 3]  # broker 2 was the canary
    assert "stores its data in /ephemeral" in world.notifications


@pytest.mark.parametrize("directory", ["/data/new", "/ephemeral"])
def test_undeclared_directory_change_of_the_only_copy_is_rolled_back_immediately(directory):
    """The task definition doesn't show the change. Only the running broker reports it."""
    world = KafkaSimulation(lambda *_: True, ONLY_ON_2, new_log_dir=directory)
    assert world.play(minutes=5) == "RolledBack"
    assert "node-2 uses another data directory" in world.notifications


def test_an_unreachable_leader_is_rolled_back_even_if_it_has_moved_its_data():
    def elect_new_broker_during_the_bake(node, is_old):
        if not (is_old or elected):
            elected.append(node)
            lost = Partition("events", 0, ALL, (node,), 2, leader=node)
            world.hub.after(120, lambda: setattr(world, "partitions", [lost]))
        elif is_old and node in elected:
            world.partitions = []
        return True

    elected = []
    world = MovingWorld(elect_new_broker_during_the_bake)
    assert world.play() == "RolledBack"
    assert len(world.untouched) == 2
    assert f"no follower can replicate from broker {elected[0]}" in world.notifications
