"""Tests when a Kafka node is ready, and when it may stop.

Node N has the address "N". A node *stays* if it must not be stopped. An ``unproven`` task is a new
replacement.

Node 9 has no task. A ``disputed`` replica is one that only one of two brokers lists as in sync. A
voter is caught up below 2,000 ms of lag, and unhealthy from 9,000 ms (Kafka's default fetch and
session timeouts).
"""

import math
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.storage import Storage, StorageChange
from quorumshift_guard.servers.kafka.model import (
    NO_LEADER,
    Cluster,
    Failure,
    Metadata,
    Partition,
    Quorum,
    Server,
)
from quorumshift_guard.servers.kafka.view import build_view

ALL = (1, 2, 3)
SILENT = Failure("cannot connect", responded=False)


def make_partition(in_sync=ALL, replicas=ALL, minimum=2, topic="orders", leader=None, **more):
    return Partition(topic, 0, replicas, in_sync, minimum, leader or in_sync[0], **more)


def make_cluster(*partitions, lag=None, failures=None, unfenced=ALL, voters=ALL):
    """Return three brokers, led by node 1. ``lag`` maps node IDs to milliseconds behind the
    leader."""
    failures = failures or {}
    return Cluster(
        {
            str(node_id): Server(node_id, True, ("/data/kafka",))
            for node_id in ALL
            if str(node_id) not in failures
        },
        failures,
        Quorum(1, 5, frozenset(voters), dict.fromkeys(ALL, 0) | (lag or {})),
        Metadata(frozenset(unfenced), partitions),
    )


def make_view(state, volumes=("/data",), locked_until=1.0, **more):
    tasks = [
        Task("", str(node_id), Colour.BLUE, True, locked_until, volumes=volumes, **more)
        for node_id in ALL
    ]
    return build_view(state, tasks)


def list_must_stay(cluster_view):
    return [int(address) for address, report in cluster_view.reports.items() if report.needed]


def list_unready(cluster_view):
    return [
        int(address) for address, report in cluster_view.reports.items() if report.unhealthy_reason
    ]


@pytest.mark.parametrize(
    ("seen", "not_ready", "must_stay"),
    [
        pytest.param(make_cluster(make_partition()), [], [], id="healthy"),
        pytest.param(make_cluster(make_partition((1, 2))), [3], [1, 2], id="at-the-minimum"),
        pytest.param(
            make_cluster(make_partition((1, 2), minimum=1)), [3], [], id="above-the-minimum"
        ),
        pytest.param(make_cluster(make_partition((1,))), [2, 3], [1], id="below-the-minimum"),
        pytest.param(
            make_cluster(make_partition((1,), leader=NO_LEADER)), [2, 3], [], id="offline"
        ),
        pytest.param(
            make_cluster(make_partition(minimum=3)), [], [], id="never-tolerates-a-restart"
        ),
        pytest.param(
            make_cluster(make_partition((1, 2), (1, 2, 9))), [], [1, 2], id="unguarded-replica"
        ),
        pytest.param(
            make_cluster(make_partition((1,), disputed=(2,))), [2, 3], [1, 2], id="disputed"
        ),
        pytest.param(make_cluster(unfenced=(1, 2)), [3], [], id="fenced"),
        pytest.param(make_cluster(lag={3: 1999}), [], [], id="voter-within-the-fetch-timeout"),
        pytest.param(make_cluster(lag={3: 2000}), [], [1, 2], id="voter-pauses"),
        pytest.param(make_cluster(lag={3: 9000}), [3], [1, 2], id="voter-is-behind"),
        pytest.param(make_cluster(lag={3: math.inf}), [3], [1, 2], id="voter-never-fetched"),
        pytest.param(make_cluster(voters=(1, 2, 9)), [], [1, 2], id="observers-do-not-vote"),
        pytest.param(make_cluster(voters=(1,)), [], [1], id="only-controller"),
        pytest.param(replace(make_cluster(), metadata=None), [1, 2, 3], [], id="no-metadata"),
    ],
)
def test_partition_and_quorum_state_decide_which_nodes_are_unready_or_must_stay(
    seen, not_ready, must_stay
):
    assert list_unready(make_view(seen)) == not_ready
    assert list_must_stay(make_view(seen)) == must_stay


@pytest.mark.parametrize("volumes", [(), ("/logs",), ("/data/kaf",)])
def test_broker_with_the_only_copy_stays_unless_its_directory_is_on_a_volume(volumes):
    seen = make_cluster(make_partition((2,), (2,), 1, "scratch"))
    assert list_must_stay(make_view(seen)) == []
    assert list_must_stay(make_view(seen, volumes)) == [2]
    assert "without a persistent volume: scratch" in str(make_view(seen, volumes).warnings)


def test_the_last_in_sync_copy_stays_even_if_its_topic_never_tolerates_a_restart():
    assert list_must_stay(make_view(make_cluster(make_partition((2,), (1, 2))), volumes=())) == [2]


def test_no_broker_without_a_volume_may_stop_while_the_partitions_are_unknown():
    seen = replace(make_cluster(failures={"2": SILENT}), metadata=None)
    assert list_must_stay(make_view(seen, volumes=())) == [1, 2, 3]


@pytest.mark.parametrize("volumes", [(), ("/logs",)])
def test_an_unreachable_broker_stays_if_it_may_have_the_only_copy(volumes):
    seen = make_cluster(make_partition((), (2,), 1, leader=NO_LEADER), failures={"2": SILENT})
    assert list_must_stay(make_view(seen, volumes)) == [2]
    assert "2" not in make_view(seen).reports


def test_an_unreachable_broker_stays_if_a_partition_still_relies_on_it():
    assert list_must_stay(
        make_view(make_cluster(make_partition((1, 2), (1, 2, 9)), failures={"2": SILENT}))
    ) == [1, 2]


def test_a_node_that_rejects_the_password_stays_unless_it_is_a_failed_replacement():
    seen = make_cluster(make_partition(), failures={"2": Failure("wrong password", denied=True)})
    assert list_must_stay(make_view(seen)) == [2]
    assert list_must_stay(make_view(seen, locked_until=None)) == []


def test_two_tasks_with_one_node_id_are_not_ready():
    seen = make_cluster()
    assert list_unready(
        make_view(replace(seen, servers=seen.servers | {"3": seen.servers["2"]}))
    ) == [2, 3]


def test_warning_lists_node_ids_without_a_task():
    assert "node IDs: 9" in str(make_view(make_cluster(voters=(1, 2, 9))).warnings)


STORAGE = Storage({"/data": "volume"}, ("/data/kafka",), "apache/kafka")
MOVE = StorageChange(STORAGE, STORAGE._replace(directories=("/data/new",)))
ONLY_ON_2 = make_partition((2,), (2,), 1, "scratch")


@pytest.mark.parametrize("failures", [{}, {"2": SILENT}], ids=["responding", "silent"])
def test_broker_with_the_only_copy_stays_if_the_next_revision_moves_its_directory(failures):
    found = make_view(
        make_cluster(make_partition(), ONLY_ON_2, failures=failures), storage_change=MOVE
    )
    assert list_must_stay(found) == [2]
    assert "/data/kafka to /data/new" in found.reports["2"].needed


def test_replacement_with_data_outside_its_volume_is_unready_and_may_stop():
    seen = make_cluster(ONLY_ON_2)
    seen = replace(seen, servers=seen.servers | {"2": Server(2, True, ("/ephemeral",))})
    assert (
        list_unready(make_view(seen, unproven=True)),
        list_must_stay(make_view(seen, unproven=True)),
    ) == ([2], [])
    assert (list_unready(make_view(seen)), list_must_stay(make_view(seen))) == ([], [2])


def test_a_cluster_that_never_used_its_volumes_can_still_be_upgraded():
    assert (
        list_unready(make_view(make_cluster(make_partition()), volumes=("/logs",), unproven=True))
        == []
    )


def test_new_controller_is_unready_if_its_metadata_directory_is_not_on_a_volume():
    servers = {
        "1": Server(1, False, ("/data/kafka",)),
        "2": Server(2, False, ("/ephemeral",), metadata_dir="/data/kafka"),
        "3": Server(3, False, ("/data/kafka",), metadata_dir="/ephemeral"),
    }
    assert list_unready(make_view(replace(make_cluster(), servers=servers), unproven=True)) == [3]


ALONE, LED_BY_2 = make_partition((1,)), make_partition(leader=2)
PAIRS = [
    make_partition((1,), (1, 2), 1),
    make_partition((2, 3), (2, 3), 1),
    make_partition((1,), (1, 3), 1),
]


@pytest.mark.parametrize(
    ("partitions", "not_ready", "must_stay"),
    [
        pytest.param([ALONE, LED_BY_2], [1], [], id="followers-replicate-with-each-other"),
        pytest.param(PAIRS, [1], [], id="two-replicas"),
        pytest.param(PAIRS[:2], [2], [1], id="only-one-follower"),
        pytest.param(
            [ALONE, LED_BY_2, make_partition()], [2, 3], [1], id="followers-are-catching-up"
        ),
        pytest.param([ALONE, make_partition((2, 1))], [2, 3], [1, 2], id="followers-are-isolated"),
        pytest.param(
            [make_partition((1,), disputed=(2,)), LED_BY_2], [2, 3], [1, 2], id="disputed"
        ),
    ],
)
def test_partition_leader_is_unready_only_if_no_follower_can_replicate_from_it(
    partitions, not_ready, must_stay
):
    """In ``ALONE``, broker 1 leads and is the only in-sync replica. The other partitions show
    whether the leader or its followers are at fault."""
    found = make_view(make_cluster(*partitions))
    assert (list_unready(found), list_must_stay(found)) == (not_ready, must_stay)


def test_unreachable_leader_without_a_volume_stays_if_it_has_the_only_current_copy():
    assert list_must_stay(make_view(make_cluster(ALONE, LED_BY_2), volumes=())) == [1]
