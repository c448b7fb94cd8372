"""Tests how the guard reports who started the deployment that blocks another."""

import json

import pytest

from guard_tests.simulations.command_scenarios import DEPLOY
from guard_tests.simulations.terminal import terminal

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("shape", ["double", "static"])
def test_the_guard_attributes_a_running_deployment(shape, tmp_path):
    """``static`` has a node down, so the health check refuses. Otherwise, the record does."""
    with terminal(shape, tmp_path, "", "") as cli:
        cli.run(0, f"{DEPLOY} --no-wait --initiator alice")
        cli.until(lambda: cli.world.first.state == "PollDeployment")
        assert ", started by alice)" in " ".join(cli.run(4, DEPLOY).split())
        second = cli.world.machines.start("deploy", "second", json.dumps({"initiator": "bob"}))
        cli.until(lambda: second.ended)
        assert "is in progress (started by alice)." in second.ended.cause
