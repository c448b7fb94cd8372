"""Rolling deployments of each unmodified server, with its real binary and its usual client."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from types import SimpleNamespace

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift import registry
from quorumshift.cli.main import main
from quorumshift_rehearsal.counting.read_back import value_of
from quorumshift_rehearsal.load import stock
from quorumshift_rehearsal.load.generator import Service
from quorumshift_rehearsal.rolling.shapes import ONE_SERVICE, SERVICE_PER_NODE
from quorumshift_rehearsal.stock import NAMES, stock_server
from tests.config.files import ROOT

pytestmark = pytest.mark.extended

ENDS = {
    "bad": ("RolledBack", "old"),
    "stopped": ("RolledBack", "old"),
    "leader": ("Deployed", "new"),
    "second-failure": ("Deployed", "new"),
    "good": ("Deployed", "new"),
}


def stories():
    """Each server plays its story once, shared between its shapes."""
    for name in NAMES:
        if name == "kafka":  # test_kafka.py rehearses it
            continue
        if name not in registry.SERVERS:  # it has one shape; test_declared.py has its good day
            yield name, SERVICE_PER_NODE, "bad stopped leader"
            continue
        yield name, SERVICE_PER_NODE, "bad leader"
        # The leader of NATS may have the only copy of a stream, on a disk that ends with it.
        yield name, ONE_SERVICE, "stopped leader good" if name == "nats" else "stopped good"
    for name in ("consul", "nomad", "vault"):  # their votes come back long after their locks
        yield name, SERVICE_PER_NODE, "second-failure"


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(("server", "shape", "acts"), list(stories()))
def test_a_story_loses_no_write_and_no_quorum(server, shape, acts):
    try:
        stock_server(server).version()
    except CannotStart as error:
        pytest.skip(str(error))
    command = [sys.executable, "-m", "tests.rehearsal.stock", server, shape, *acts.split()]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    print(ran.stderr, ran.stdout)
    assert ran.returncode == 0, ran.stderr[-6000:]
    assert " ERROR " not in ran.stderr, ran.stderr[-6000:]  # as a call that a role does not grant
    seen = json.loads(ran.stdout)
    assert {name: (one["outcome"], one["runs"]) for name, one in seen["acts"].items()} == {
        name: ENDS[name] for name in acts.split()
    }
    assert (seen["lost"], seen["quorumLost"]) == (0, 0)
    assert seen["acknowledged"] > 300


@pytest.mark.parametrize("server", NAMES)
def test_without_the_binary_it_says_how_to_install_it(server, monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["rehearse", "--service", server, "--rate", "20"]) == 2
    assert stock_server(server).install in " ".join(capsys.readouterr().err.split())


def test_a_write_that_one_node_has_lost_counts_though_the_last_read_finds_it(monkeypatch, tmp_path):
    answers = iter([None, value_of("key")])

    async def get(key):
        return next(answers)

    async def nothing():
        pass

    async def connect(folder, addresses):
        return SimpleNamespace(get=get, close=nothing, rewind=nothing)

    async def count():
        generator = stock.StockGenerator(None, "", 1, 50, Service(hosts=tmp_path / "hosts"))
        await generator.connect()
        generator.acknowledged.append("key")
        await generator._request(False, "key", 0.0)
        return await generator.read_back(5)

    monkeypatch.setattr(stock, "stock_server", lambda name: SimpleNamespace(connect=connect))
    assert asyncio.run(count()) == (1, 0)
