"""Tests the duration that ``plan`` estimates against a simulated deployment.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``one-more`` (one service at
100/134),
``stop-first`` (one service at 66/100) and ``each`` (one service per node at 100/200). The ``pace``
fault sets how long ECS takes to replace a task. The first argument of ``run`` and ``json`` is the
expected exit code.

In ``world``, ``hub`` is the clock.
"""

import re

import pytest

from guard_tests.simulations.terminal import terminal
from quorumshift.report.model.forecast import TASK_MINUTES


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["static", "stop-first", "double", "one-more", "each"])
def test_a_deployment_takes_about_as_long_as_planned(shape, tmp_path):
    with terminal(shape, tmp_path, f"pace@0+{TASK_MINUTES * 60}") as cli:
        match = re.search(
            r"takes about (\d+) minutes.* timeout .* (\d+) minutes", cli.run(0, "plan")
        )
        minutes, timeout = map(int, match.groups())
        assert cli.json(0, "plan")["minutes"] == minutes
        began = cli.world.hub.now
        cli.somebody_deploys()
        assert "takes about" not in cli.run(0, "plan")  # no estimate once a deployment is running
        cli.until_ended()
        took = (cli.world.hub.now - began) / 60
    assert minutes - 2.5 < took < minutes + 1
    assert timeout > 1.5 * took
