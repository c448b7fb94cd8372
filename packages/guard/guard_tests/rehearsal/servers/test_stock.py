"""Rolling deployments of each unmodified server, with its real binary and its usual client."""

import asyncio
import json
import subprocess
import sys
from types import SimpleNamespace

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift import registry
from quorumshift.cli.main import main
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.load import stock
from quorumshift_rehearsal.load.generator import ServiceOptions
from quorumshift_rehearsal.rolling.shapes import ONE_SERVICE, SERVICE_PER_NODE
from quorumshift_rehearsal.stock import NAMES, stock_server
from tests.config.files import ROOT

pytestmark = pytest.mark.extended

EXPECTED_OUTCOMES = {
    "bad": ("RolledBack", "old"),
    "stopped": ("RolledBack", "old"),
    "leader": ("Deployed", "new"),
    "second-failure": ("Deployed", "new"),
    "good": ("Deployed", "new"),
}
"""Maps a scenario in ``stock.py`` to its outcome and the image that runs afterwards.

``bad`` deploys an image that exits, ``stopped`` is stopped by an operator, ``leader`` kills the
leader, and ``second-failure`` kills it before a restarted node votes again.
"""


def list_cases():
    """Yield ``(server, shape, scenarios)``, dividing each server's scenarios between its service
    layouts."""
    for name in NAMES:
        if name == "kafka":  # test_kafka.py rehearses it
            continue
        if name not in registry.SERVERS:  # it has one shape; test_declared.py covers success
            yield name, SERVICE_PER_NODE, "bad stopped leader"
            continue
        yield name, SERVICE_PER_NODE, "bad leader"
        # The leader of NATS may have the only copy of a stream, on a disk that ends with it.
        yield name, ONE_SERVICE, "stopped leader good" if name == "nats" else "stopped good"
    for name in ("consul", "nomad", "vault"):  # their votes come back long after their locks
        yield name, SERVICE_PER_NODE, "second-failure"


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(("server", "shape", "acts"), list(list_cases()))
def test_consecutive_deployments_end_as_expected_and_lose_no_write_or_quorum(server, shape, acts):
    try:
        stock_server(server).version()
    except CannotStart as error:
        pytest.skip(str(error))
    command = [
        sys.executable,
        "-m",
        "guard_tests.rehearsal.servers.stock",
        server,
        shape,
        *acts.split(),
    ]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    print(process.stderr, process.stdout)
    assert process.returncode == 0, process.stderr[-6000:]
    assert " ERROR " not in process.stderr, process.stderr[-6000:]  # such as a call that IAM denied
    result = json.loads(process.stdout)
    assert {
        name: (deployment["outcome"], deployment["runs"])
        for name, deployment in result["acts"].items()
    } == {name: EXPECTED_OUTCOMES[name] for name in acts.split()}
    assert (result["lost"], result["quorumLost"]) == (0, 0)
    assert result["acknowledged"] > 300


@pytest.mark.parametrize("server", NAMES)
def test_rehearse_prints_install_instructions_if_the_server_is_missing(
    server, monkeypatch, tmp_path, capsys
):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["rehearse", "--service", server, "--rate", "20"]) == 2
    assert stock_server(server).install in " ".join(capsys.readouterr().err.split())


def test_write_missing_from_one_read_counts_as_lost_even_if_found_at_the_end(monkeypatch, tmp_path):
    """``read_back`` returns the lost keys, and the number of unreadable ones."""
    answers = iter([None, value_for_key("key")])

    async def get(key):
        return next(answers)

    async def nothing():
        pass

    async def connect(folder, addresses):
        return SimpleNamespace(get=get, close=nothing, rewind=nothing)

    async def count():
        generator = stock.StockGenerator(None, "", 1, 50, ServiceOptions(hosts=tmp_path / "hosts"))
        await generator.connect()
        generator.acknowledged.append("key")
        await generator._request(False, "key", 0.0)  # a read, which finds no value
        return await generator.read_back(5)

    monkeypatch.setattr(stock, "stock_server", lambda name: SimpleNamespace(connect=connect))
    assert asyncio.run(count()) == ({"key"}, 0)
