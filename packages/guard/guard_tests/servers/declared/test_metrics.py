"""Tests that ``raft.declared.members`` can read a node count from Prometheus metrics."""

import pytest

from guard_tests.servers.declared.replay import Check
from quorumshift.adapters.connection import MOST_BYTES


def read_members(samples):
    check = Check("keycloak", "members", "/metrics#nodes")
    return check.ask({"/metrics": (200, f"# TYPE nodes gauge\n{samples}")})


@pytest.mark.parametrize(
    "samples",
    [
        "nodes 3\n",
        "nodes 3.0 1700000000\n",
        'nodes{name="a} 1 b",} 3.0\n',
        "nodes_max 9\nlost_nodes 1\nnodes 3\n",
    ],
)
def test_the_count_comes_from_the_named_metric(samples):
    answer = read_members(samples)
    assert (answer.passed, answer.value) == (True, 3)


@pytest.mark.parametrize(
    ("samples", "reason"),
    [
        ("nodes_max 3\n", "has no nodes metric"),
        ("nodes NaN\n", "not a single node count"),
        ("nodes +Inf\n", "not a single node count"),
        ('nodes{cache="a"} 3\nnodes{cache="b"} 1\n', "not a single node count"),
        pytest.param("#" * MOST_BYTES + "\nnodes 3", "first 1,048,576 bytes", id="truncated"),
    ],
)
def test_a_missing_or_ambiguous_count_fails(samples, reason):
    answer = read_members(samples)
    assert not answer.passed
    assert reason in answer.text
