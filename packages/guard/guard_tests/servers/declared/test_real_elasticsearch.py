"""Tests the Elasticsearch preset against three real nodes from Elastic's Maven package, without
TLS or logins."""

import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from awsstage.core.block import take_block
from guard_tests.rehearsal.without_http.servers import INSTALLED
from guard_tests.servers.declared.replay import load_declaration
from quorumshift.adapters.access import Access
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.control import DeclaredNodes
from quorumshift_rehearsal.stock.base import request_json
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

HOME, PORT = INSTALLED / "elasticsearch-8.19.21", 9200
WAIT_SECONDS = 600
SMALL_JVM = "-Xms256m -Xmx256m -XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC"


class Cluster:
    """Starts each node on an empty disk, as Fargate would."""

    def __init__(self, folder):
        self._folder, self._block, self._running = folder, take_block(), {}
        self._starts = 0

    def start(self, count):
        """Start nodes that know only each other, and return their addresses."""
        addresses = [self._block.task(self._starts + number) for number in range(count)]
        self._starts += count
        for address in addresses:
            self._running[address] = self._spawn(address, ",".join(addresses))
        return addresses

    def _spawn(self, address, peers):
        folder = self._folder / address
        options = shutil.copytree(HOME / "config", folder / "config") / "jvm.options"
        lines = options.read_text().splitlines()
        options.write_text("\n".join(line for line in lines if "gc.log" not in line))
        (folder / "tmp").mkdir()
        variables = {
            "PATH": os.defpath,
            "ES_JAVA_HOME": str(Path(shutil.which("java")).resolve().parents[1]),
            "ES_JAVA_OPTS": SMALL_JVM,
            "CLI_JAVA_OPTS": "-XX:TieredStopAtLevel=1",
            "ES_PATH_CONF": str(options.parent),
            "ES_TMPDIR": str(folder / "tmp"),
        }
        settings = {
            "node.name": address,
            "network.host": address,
            "discovery.seed_hosts": peers,
            "cluster.initial_master_nodes": peers,
            "path.data": folder / "data",
            "path.logs": folder / "logs",
            "xpack.security.enabled": "false",
            "cluster.routing.allocation.disk.threshold_enabled": "false",
        }
        command = [HOME / "bin/elasticsearch", *(f"-E{k}={v}" for k, v in settings.items())]
        if os.getuid() == 0:  # Elasticsearch refuses to run as root
            command = ["unshare", "--map-user=1000", "--map-group=1000", *command]
        return subprocess.Popen(command, env=variables, start_new_session=True)

    def kill(self, address):
        process = self._running.pop(address)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # the server is a child of its launcher
        process.wait()

    def close(self):
        for address in [*self._running]:
            self.kill(address)
        self._block.lock.close()


@pytest.fixture
def cluster(tmp_path):
    if not HOME.exists():
        pytest.skip("run scripts/servers.sh elasticsearch")
    with contextlib.closing(Cluster(tmp_path)) as started:
        yield started


def test_the_preset_protects_the_data_until_only_one_node_has_it(cluster):
    table = load_declaration("elasticsearch", empty_disks=True)
    nodes = DeclaredNodes(table, PORT, Access(), KIND.full_capabilities)

    def wait_for_reports(addresses, condition):
        """Return the reports, once each of these nodes has one that meets the condition."""

        def observe():
            reports = [*nodes.observe(addresses).reports.values()]
            return len(reports) == len(addresses) and all(map(condition, reports)) and reports

        return until(observe, WAIT_SECONDS)

    def is_spare(report):
        return not (report.unhealthy_reason or report.needed)

    survivor, second, third = addresses = cluster.start(3)
    (original_id,) = {report.cluster for report in wait_for_reports(addresses, is_spare)}
    until(lambda: sum(nodes.run_checks("leader", node).passed for node in addresses) == 1)

    # A node may leave only once its unreplicated shard has moved.
    settings = {"number_of_shards": 3, "number_of_replicas": 0}
    request_json(survivor, PORT, "/orders", "PUT", {"settings": settings}, WAIT_SECONDS)
    wait_for_reports([third], lambda report: "a shard of orders" in report.undrained)
    until(lambda: nodes.send("drain", third).passed)
    wait_for_reports([third], lambda report: is_spare(report) and not report.undrained)
    cluster.kill(third)
    wait_for_reports([survivor, second], is_spare)
    until(lambda: nodes.send("done", survivor).passed)
    assert request_json(survivor, PORT, "/_cluster/settings")["persistent"] == {}
    assert request_json(survivor, PORT, "/_cluster/health")["status"] == "green"

    # Two empty nodes form a cluster, and only its ID shows that it isn't the original.
    cluster.kill(second)
    wait_for_reports([survivor], lambda report: report.unhealthy_reason)
    (new_id,) = {report.cluster for report in wait_for_reports(cluster.start(2), is_spare)}
    assert len({"", "_na_", original_id, new_id}) == 4
