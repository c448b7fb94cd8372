"""Runs the restore steps that ``recover`` prints on a real etcd, and resumes a client's watch."""

import contextlib
import json
import os
import subprocess
import urllib.request

import pytest

from awsstage.core.block import take_block
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.restore import SNAPSHOT_FILE
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.rehearsal.fleet import until
from tests.servers.restore_script import build_restore_script

pytestmark = pytest.mark.slow
KEY = "a2V5"  # etcd's JSON API uses base64


class Member:
    """A single-member cluster with static membership."""

    def __init__(self, address, folder):
        self.url, peers = f"http://{address}:2379", f"http://{address}:2380"
        self.variables = {
            "ETCD_NAME": "node-1",
            "ETCD_DATA_DIR": f"{folder}/data",
            "ETCD_INITIAL_CLUSTER": f"node-1={peers}",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": peers,
            "ETCD_LISTEN_PEER_URLS": peers,
            "ETCD_LISTEN_CLIENT_URLS": self.url,
            "ETCD_ADVERTISE_CLIENT_URLS": self.url,
        }

    @contextlib.contextmanager
    def running(self):
        with subprocess.Popen([find_etcd().files["etcd"]], env=self.variables) as etcd:
            try:
                until(self.put)
                yield
            finally:
                etcd.terminate()

    def post(self, path, **body):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return opener.open(f"{self.url}/v3/{path}", json.dumps(body).encode(), 30)

    def put(self):
        """Change the key, and return the response's header, or ``None``."""
        with contextlib.suppress(OSError), self.post("kv/put", key=KEY, value=KEY) as response:
            return json.load(response)["header"]


def test_the_steps_raise_the_revision_change_the_cluster_id_and_end_old_watches(tmp_path):
    assert parse_version(find_etcd().version) >= (3, 5, 10), "Put a newer etcd on the PATH."

    def run(script):
        path = f"{find_etcd().files['etcdutl'].parent}:{os.defpath}"
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, env={"PATH": path}, check=True)

    block = take_block()
    with block.lock:
        member = Member(block.task(0), tmp_path)
        with member.running():
            run(f"etcdctl --endpoints {member.url} snapshot save {SNAPSHOT_FILE}")
            old = [member.put() for _ in range(50)][-1]
        environment = [{"name": name, "value": value} for name, value in member.variables.items()]
        run(build_restore_script("etcd", node={"environment": environment}))
        with member.running():
            new = member.put()
            request = {"key": KEY, "start_revision": int(old["revision"]) + 1}
            with member.post("watch", create_request=request) as lines:
                assert any("compact_revision" in json.loads(line)["result"] for line in lines)

    assert int(old["revision"]) < int(new["revision"]) < 10**14
    assert new["cluster_id"] != old["cluster_id"]
