"""Deploys the Rust example with ``rehearse --command``.

A rehearsal can't write to a user's own program. These tests write through its load balancer
instead, and use ``--keep`` to read every acknowledged write back afterwards.
"""

import contextlib
import json
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from awsstage.testing.service import until
from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import post
from tests.rehearsal.quick_config import relax_alarms
from tests.servers.examples.cluster import KV_PORT
from tests.servers.examples.programs import OPENRAFT, build_openraft

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


def write_until(is_over, balancer):
    """Write up to ten keys per second, and return those that were acknowledged."""
    acknowledged = []
    while not is_over():
        key = f"key-{time.monotonic_ns()}"
        with contextlib.suppress(NoReply, NotSent):
            if post(balancer, KV_PORT, f"/kv/{key}", {"value": key}, 10, method="PUT").ok:
                acknowledged.append(key)
        time.sleep(0.1)
    return acknowledged


def read_values(keys, balancer):
    def read(key):
        return post(balancer, KV_PORT, f"/kv/{key}", {}, 10, method="GET").body["value"]

    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(read, keys))


@pytest.mark.parametrize(
    ("options", "outcome", "version", "leader_changes"),
    [
        pytest.param("", "Deployed", "2", 1, id="deployment"),
        pytest.param("--fault alarm@handed-over", "RolledBack", "1", 2, id="late-rollback"),
        pytest.param("--fault kill-blue-leader@promote-2", "Deployed", "2", 1, id="leader-killed"),
    ],
)
def test_no_acknowledged_write_is_lost(options, outcome, version, leader_changes, tmp_path):
    """Version "1" is blue and "2" is green. The faults trigger an alarm after the handover, or kill
    the blue leader at the second promotion."""
    config, log, output = (tmp_path / name for name in ("app.toml", "rehearsal.log", "result.json"))
    config.write_text(relax_alarms((OPENRAFT / "quorumshift.toml").read_text()))
    command = [sys.executable, "-m", "quorumshift.cli.main", "rehearse", *options.split()]
    command += ["--config", str(config), "--command", build_openraft()]
    command += ["--keep", "--rate", "2", "--output", "json"]
    with (
        log.open("w") as stderr,
        output.open("w") as stdout,
        subprocess.Popen(command, stdout=stdout, stderr=stderr) as process,
    ):

        def search_log(pattern):
            assert process.poll() is None, log.read_text()[-4000:]
            return re.search(pattern, log.read_text())

        try:
            balancer = until(lambda: search_log(r"requests/s to http://([\d.]+):"), 300)[1]
            keys = write_until(lambda: search_log("the rehearsal keeps running"), balancer)
            values = read_values(keys, balancer)
        finally:
            process.terminate()

    result = json.loads(output.read_text())
    print(f"{len(keys)} acknowledged writes", result["requests"], result["leader"])
    assert values == keys
    assert len(keys) > 100
    assert result["outcome"] == outcome, result["cause"]
    assert result["versionServed"] == version
    assert result["leader"]["changes"] >= leader_changes
    assert result["quorum"]["measured"]
    assert result["quorum"]["lostSeconds"] == 0
    if "kill" not in options:
        assert result["requests"]["failed"] == 0
