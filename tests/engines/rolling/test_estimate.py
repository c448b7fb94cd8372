"""The minutes that ``plan`` names are those of a simulated deployment at the pace it assumes."""

import re

import pytest

from quorumshift.report.duration import TASK_MINUTES
from tests.engines.rolling.terminal import terminal


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["static", "stop-first", "double", "one-more", "each"])
def test_a_deployment_takes_about_as_long_as_planned(shape, tmp_path):
    with terminal(shape, tmp_path, f"pace@0+{TASK_MINUTES * 60}") as at:
        said = re.search(r"takes about (\d+) minutes.* timeout .* (\d+) minutes", at.run(0, "plan"))
        minutes, timeout = map(int, said.groups())
        assert at.json(0, "plan")["minutes"] == minutes
        began = at.world.hub.now
        at.somebody_deploys()
        assert "takes about" not in at.run(0, "plan")
        at.until_ended()
        took = (at.world.hub.now - began) / 60
    assert minutes - 2.5 < took < minutes + 1
    assert timeout > 1.5 * took
