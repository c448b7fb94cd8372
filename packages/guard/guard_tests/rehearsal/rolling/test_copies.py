"""Tests the check that compares the nodes' data, with real servers under load."""

import json
import subprocess

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift_rehearsal.stock import stock_server
from tests.rehearsal.command_runner import COMMAND

pytestmark = pytest.mark.slow


def rehearse(arguments):
    """Run a rehearsal, assert that it lost no write, and return its result."""
    run = subprocess.run([*COMMAND, *arguments.split()], capture_output=True, text=True)
    assert run.stdout, run.stderr[-4000:]
    result = json.loads(run.stdout)
    assert result["writes"]["acknowledged"] > 100
    assert (result["writes"]["lost"], result["writes"]["unreadable"]) == (0, 0), result
    return result


@pytest.mark.parametrize("server", ["etcd", "zookeeper", "nats"])
def test_deployment_succeeds_and_reports_matching_data_on_healthy_nodes(server):
    try:
        server == "etcd" or stock_server(server).version()
    except CannotStart as error:
        pytest.skip(str(error))
    result = rehearse(f"--engine rolling --service {server} --rate 100")
    assert result["outcome"] == "Deployed", result["cause"]
    assert "Data matches on" in result["hooks"][-1]["reason"]


@pytest.mark.parametrize(
    ("engine", "ends"), [("rolling", ["Deployed"]), ("codedeploy", ["RolledBack", "Deployed"])]
)
def test_no_write_is_lost_when_the_leaders_data_is_corrupted(engine, ends):
    # With this fault, an old voter loses writes and then becomes the leader.
    result = rehearse(f"--engine {engine} --service etcd --rate 20 --fault damaged-copy")
    assert result["outcome"] in ends, result["cause"]
    assert result["outcome"] == "Deployed" or "differs from the majority" in result["cause"]
