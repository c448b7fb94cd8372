"""Tests guarding real Valkey and MongoDB clusters, which have no HTTP API.

``__main__.py`` installs the guard, adds the check containers, and deploys a good and a bad version.
"""

import subprocess
import sys

import pytest

from guard_tests.rehearsal.without_http.servers import INSTALLED, SERVERS
from quorumshift_rehearsal.samples import ROOT


@pytest.mark.slow
@pytest.mark.timeout(2000)
@pytest.mark.parametrize("name", SERVERS)
def test_no_write_is_lost_and_a_good_version_has_one_failover(name, tmp_path):
    """Runs in a subprocess, because a process can have only one simulated AWS."""
    server = SERVERS[name]
    if not all((INSTALLED / f"{server.package}-{version}").exists() for version in server.versions):
        pytest.skip("run scripts/servers.sh")
    command = [sys.executable, "-m", "guard_tests.rehearsal.without_http", name, tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0
