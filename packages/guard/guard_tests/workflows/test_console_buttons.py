"""Tests what the Step Functions console's buttons do to a guard's deployment."""

import pytest

from guard_tests.simulations.terminal import terminal
from tests.crash.machines import DEPLOY

pytestmark = pytest.mark.extended


@pytest.mark.slow
def test_new_execution_with_the_guards_own_input_resumes_a_held_deployment(tmp_path):
    with terminal("static,outside,unbaked,one-way", tmp_path) as cli:
        cli.somebody_deploys()
        cli.until(lambda: "12" in cli.revisions())
        cli.world.machines.stop(cli.world.first)  # too late to roll back, so it's held
        cli.wait(300)
        assert cli.json(0, "status")["hold"]
        cli.world.machines.start(DEPLOY, "console", cli.world.first.given)
        cli.until_ended()
        assert cli.revisions() == ["12"] * 3
