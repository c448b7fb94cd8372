"""Tests that the launcher's port behaves as ``doctor`` and the update check assume."""

import pytest

from quorumshift.config import load
from quorumshift.domain.outage_risks import Outage
from quorumshift.servers.etcd.health_checks import SAFE_PATH, find_failing_outages
from tests.launcher.tasks import launch_fleet, request_json
from tests.synthesized import ROOT

pytestmark = pytest.mark.slow


def test_only_livez_passes_while_no_member_is_running(tmp_path):
    configuration = load(ROOT / "examples" / "etcd" / "quorumshift.toml")
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.listening()
        for path in ("/livez", "/health", "/readyz", SAFE_PATH):
            outages = find_failing_outages(configuration, f":{configuration.service.port}{path}")
            expected = 503 if Outage.NO_MEMBER in outages else 200
            assert request_json(address, path)[0] == expected, path
