"""Real servers without HTTP get their containers under the guard, and then two new versions."""

import subprocess
import sys

import pytest

from quorumshift_rehearsal.samples import ROOT
from tests.rehearsal.without_http.servers import INSTALLED, SERVERS


@pytest.mark.slow
@pytest.mark.timeout(2000)
@pytest.mark.parametrize("name", SERVERS)
def test_no_write_is_lost_and_a_good_version_has_one_failover(name, tmp_path):
    """In a process of its own, because a process can have only one stage."""
    server = SERVERS[name]
    if not all((INSTALLED / f"{server.package}-{each}").exists() for each in server.versions):
        pytest.skip("run scripts/servers.sh")
    command = [sys.executable, "-m", "tests.rehearsal.without_http", name, tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0
