"""A message about a limit states the limit that was actually applied."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.config import load
from quorumshift.doctor.raft import _get_min_tasks
from quorumshift.domain.errors import InvalidConfiguration
from tests.doctor.accounts import EXPECTED

SAMPLES = Path(__file__).parents[1] / "releases" / "0.7.0"


def test_smallest_fargate_task_lists_its_three_memory_sizes():
    with pytest.raises(InvalidConfiguration, match="must be 512, 1,024 or 2,048 MiB"):
        load(SAMPLES / "etcd.toml", {"service.cpu": 256, "service.memory": 1536})


@pytest.mark.guard
def test_declared_server_is_asked_for_only_one_subnet():
    with pytest.raises(InvalidConfiguration, match="must list at least one subnet"):
        load(SAMPLES / "declared.toml", {"adopt.private_subnets": []})


@pytest.mark.guard
def test_doctor_does_not_attribute_a_declared_servers_minimum_to_a_setting():
    """A server without a voting quorum needs two tasks, whatever ``raft.minimum_voters`` is."""
    declared = load(SAMPLES / "declared.toml")
    one_service = replace(declared, cluster=replace(declared.cluster, services=()))
    expected = replace(EXPECTED, configuration=one_service)

    assert _get_min_tasks(expected) == (2, "the cluster needs at least 2 tasks")
