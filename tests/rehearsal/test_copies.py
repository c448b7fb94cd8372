"""Real servers under load: sound copies raise no false alarm, and a damaged one does not spread."""

import json
import subprocess

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift_rehearsal.stock import stock_server
from tests.rehearsal.command_runner import COMMAND

pytestmark = pytest.mark.slow


def rehearse(arguments):
    run = subprocess.run([*COMMAND, *arguments.split()], capture_output=True, text=True)
    assert run.stdout, run.stderr[-4000:]
    result = json.loads(run.stdout)
    assert result["writes"]["acknowledged"] > 100
    assert (result["writes"]["lost"], result["writes"]["unreadable"]) == (0, 0), result
    return result


@pytest.mark.parametrize("server", ["etcd", "zookeeper", "nats"])
def test_sound_copies_are_deployed(server):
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
def test_every_write_outlives_a_damaged_leader(engine, ends):
    result = rehearse(f"--engine {engine} --service etcd --rate 20 --fault damaged-copy")
    assert result["outcome"] in ends, result["cause"]
    assert result["outcome"] == "Deployed" or "differs from the majority" in result["cause"]
