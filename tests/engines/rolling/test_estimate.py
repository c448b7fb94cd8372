"""Tests the duration that ``plan`` estimates against a simulated deployment.

Setups such as ``static`` (one service per node, with static membership) and ``double`` (one service
at 100/200) are explained in ``terminal.py``. The ``pace`` fault sets how long ECS takes to replace
a task. The first argument of ``run`` and ``json`` is the expected exit code.
"""

import re

import pytest

from quorumshift.report.duration import TASK_MINUTES
from tests.engines.rolling.terminal import terminal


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
        assert "takes about" not in cli.run(0, "plan")
        cli.until_ended()
        took = (cli.world.hub.now - began) / 60
    assert minutes - 2.5 < took < minutes + 1
    assert timeout > 1.5 * took
