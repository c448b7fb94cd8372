"""Deploys the minor version of ZooKeeper that the starter pins."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.config.files import ROOT

pytestmark = pytest.mark.slow

SCRIPTS = Path("/usr/share/zookeeper/bin")


@pytest.mark.timeout(900)
def test_a_guarded_deployment_of_the_pinned_version_loses_nothing(tmp_path, monkeypatch):
    servers = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ROOT / ".tools" / "servers"))
    jars = servers / "zookeeper-trixie"
    shutil.copy(SCRIPTS / "zkServer.sh", tmp_path)
    (tmp_path / "zkEnv.sh").write_text(
        f'. {SCRIPTS}/zkEnv.sh\nCLASSPATH="{jars}/zookeeper-jute.jar:{jars}/zookeeper.jar"\n'
    )
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    dockerfile = (ROOT / "quorumshift/servers/zookeeper/starter/Dockerfile").read_text()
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
