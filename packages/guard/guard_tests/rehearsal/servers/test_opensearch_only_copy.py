"""Tests the preset checks that protect a shard's only copy, against a real single-node
OpenSearch."""

import contextlib
import os
import shutil
import subprocess

import pytest

from awsstage.core.block import take_block
from awsstage.testing.service import until
from guard_tests.rehearsal.without_http.servers import INSTALLED
from guard_tests.servers.declared.replay import load_declaration
from quorumshift.adapters.access import Access
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.control import DeclaredNodes
from quorumshift_rehearsal.stock.base import request_json

PORT = 9200


@pytest.fixture
def address(version, tmp_path):
    prefix = INSTALLED / f"opensearch-{version}"
    if not prefix.exists():
        pytest.skip("run scripts/servers.sh")
    program = (prefix / "bin/opensearch").resolve()
    (program.parents[1] / "plugins").mkdir(exist_ok=True)
    options = shutil.copytree(program.parents[1] / "config", tmp_path / "config") / "jvm.options"
    lines = options.read_text().splitlines()
    options.write_text("\n".join(line for line in lines if "logs/" not in line))
    variables = {
        "PATH": os.defpath,
        "OPENSEARCH_JAVA_HOME": str(prefix / "lib/jvm"),
        "OPENSEARCH_JAVA_OPTS": "-Xms256m -Xmx256m -XX:TieredStopAtLevel=1",
        "OPENSEARCH_PATH_CONF": str(options.parent),
        "OPENSEARCH_TMPDIR": str(tmp_path),
    }
    block = take_block()
    settings = {
        "network.host": block.task(0),
        "discovery.type": "single-node",
        "path.data": tmp_path / "data",
        "path.logs": tmp_path / "logs",
        "cluster.routing.allocation.disk.threshold_enabled": "false",
    }
    command = [program, *(f"-E{key}={value}" for key, value in settings.items())]
    if os.getuid() == 0:  # OpenSearch refuses to run as root
        command = ["unshare", "--map-user=1000", "--map-group=1000", *command]
    with contextlib.closing(block.lock), subprocess.Popen(command, env=variables) as process:
        yield block.task(0)
        process.kill()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("preset", "version"), [("opensearch", "3.5.0"), ("elasticsearch", "2.19.1")]
)
def test_node_may_not_stop_once_it_holds_the_only_copy_of_a_shard(preset, address):
    table = load_declaration(preset, empty_disks=True)
    nodes = DeclaredNodes(table, PORT, Access(), KIND.full_capabilities)
    # "spare" checks that the cluster can do without the node, and "drained" that its data can go. A
    # report's ``needed`` and ``undrained`` say why they fail.
    until(lambda: nodes.run_checks("spare", address).passed, seconds=180)
    assert nodes.run_checks("drained", address).passed

    # With a single node, the replica can't be assigned.
    request_json(address, PORT, "/orders", "PUT", {"settings": {"number_of_replicas": 1}})

    report = nodes.observe([address]).reports[address]
    assert "the only copy of a shard of orders" in report.needed
    assert "the only copy of a shard of orders" in report.undrained
