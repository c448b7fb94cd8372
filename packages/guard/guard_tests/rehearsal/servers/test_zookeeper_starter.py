"""Deploys the minor version of ZooKeeper that the starter pins."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift_rehearsal.stock.zookeeper import ZooKeeper
from tests.config.files import ROOT

pytestmark = pytest.mark.slow

SCRIPTS = Path("/usr/share/zookeeper/bin")
ADMIN_SERVER_JARS = "/usr/share/java/servlet-api.jar:/usr/share/java/jetty9-util-ajax.jar"
"""The starter's snapshots need these. The official image has them, but Debian's class path
doesn't."""


@pytest.mark.parametrize(("folder", "days"), [(SCRIPTS, 0), (Path("/opt/zookeeper/bin"), None)])
def test_only_debians_package_is_rehearsed_without_snapshots(folder, days, monkeypatch):
    monkeypatch.setattr(ZooKeeper, "_script", lambda _: folder / "zkServer.sh")
    monkeypatch.setattr(ZooKeeper, "version", lambda _: "3.9.3")
    assert ZooKeeper().overrides(None, per_node=False).get("raft.snapshot_days") == days


@pytest.mark.timeout(900)
def test_a_guarded_deployment_of_the_pinned_version_loses_nothing(tmp_path, monkeypatch):
    servers = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ROOT / ".tools" / "servers"))
    jars = servers / "zookeeper-trixie"
    shutil.copy(SCRIPTS / "zkServer.sh", tmp_path)
    class_path = f"{jars}/zookeeper-jute.jar:{jars}/zookeeper.jar:{ADMIN_SERVER_JARS}"
    (tmp_path / "zkEnv.sh").write_text(f'. {SCRIPTS}/zkEnv.sh\nCLASSPATH="{class_path}"\n')
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    dockerfile = (
        ROOT / "packages/guard/quorumshift_guard/servers/zookeeper/starter/Dockerfile"
    ).read_text()
    (pinned,) = re.findall(r"zookeeper:(\d+\.\d+\.)", dockerfile)

    command = [sys.executable, "-m", "quorumshift.cli.main", "rehearse", "--service", "zookeeper"]
    command += ["--engine", "rolling", "--rate", "10", "--output", "json"]
    run = subprocess.run(command, stdout=subprocess.PIPE, text=True)

    print(run.stdout)
    assert run.returncode == 0
    result = json.loads(run.stdout)
    assert pinned in result["program"]
    assert result["versionServed"] == "2"
    assert result["writes"]["acknowledged"] > 100
    assert result["writes"]["lost"] == 0
    assert result["quorum"]["lostSeconds"] == 0
