"""Tests the Hazelcast and Keycloak presets against real servers. ``__main__.py`` has the
assertions."""

import subprocess
import sys

import pytest

from guard_tests.rehearsal.in_memory.servers import SERVERS
from guard_tests.rehearsal.without_http.servers import INSTALLED
from quorumshift_rehearsal.samples import ROOT


@pytest.mark.slow
@pytest.mark.timeout(2400)
@pytest.mark.parametrize("name", SERVERS)
def test_data_survives_a_deployment_and_the_rollback_of_a_node_that_cannot_join(name, tmp_path):
    for version in SERVERS[name].versions:
        assert (INSTALLED / f"{name}-{version}").exists(), f"run scripts/servers.sh {name}"
    # A process can have only one stage.
    module = "guard_tests.rehearsal.in_memory"
    subprocess.run([sys.executable, "-m", module, name, tmp_path], cwd=ROOT, check=True)
