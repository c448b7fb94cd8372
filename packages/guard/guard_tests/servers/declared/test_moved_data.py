"""Tests that a node with an unreplicated index stays if the next revision moves its data
directory.

A ``situation`` names a set of responses in ``testdata/``. A report's ``needed`` is the
reason why the node must not stop.
"""

import pytest

from guard_tests.servers.declared.replay import (
    NODE,
    ReplayedNodes,
    load_declaration,
    load_responses,
)
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.storage import Storage, StorageChange
from quorumshift_guard.servers.declared.shards import HAS_NO_ONLY_COPY, keeps_shards_in_place

pytestmark = pytest.mark.parametrize("preset", ["opensearch", "elasticsearch"])

OLD = Storage({"/data": "volume"}, ("/data/old",), "search")


@pytest.mark.parametrize(
    ("situation", "directory", "must_stay"),
    [
        ("unreplicated", "/data/new", True),
        ("unreplicated", "/data/old", False),
        ("healthy", "/data/new", False),
    ],
)
def test_node_must_stay_only_if_it_has_unreplicated_data_and_the_directory_changes(
    preset, situation, directory, must_stay
):
    change = StorageChange(OLD, OLD._replace(directories=(directory,)))
    task = Task("", NODE, Colour.BLUE, True, 1.0, storage_change=change)
    nodes = ReplayedNodes(load_declaration(preset), load_responses(preset, situation))
    report = nodes.observe_tasks([task]).reports[NODE]
    assert bool(report.needed) == report.loses_data == must_stay


def test_preset_for_empty_disks_checks_for_unreplicated_shards_after_draining(preset):
    draining = load_declaration(preset, empty_disks=True)
    assert HAS_NO_ONLY_COPY in draining.drained.splitlines()
    assert not keeps_shards_in_place(draining)
    assert keeps_shards_in_place(load_declaration(preset))
