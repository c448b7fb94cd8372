"""Tests the advice when the last node of an irreversible deployment keeps crashing.

No old node is left at that point, so the guard neither rolls back nor holds the deployment.
"""

import pytest

from guard_tests.simulations.terminal import terminal

pytestmark = pytest.mark.slow

ONLY_THE_LAST_NODE_CRASHES = "values@0#2 bad:crashes@0+60"


@pytest.mark.parametrize("tool", ["another tool", "quorumshift"])
def test_the_advice_is_to_deploy_a_fix_and_that_repairs_the_node(tmp_path, tool):
    with terminal("static,outside,one-way", tmp_path, ONLY_THE_LAST_NODE_CRASHES) as cli:
        cli.world.deploy_as_team()
        cli.until(lambda: any("not healthy" in title for _, title, _ in cli.world.aws.messages))
        status = cli.json(0, "status")
        for advice in (status["next"], cli.message("not healthy")):
            assert "so deploy a fix" in advice
            assert "add --replace to `deploy`" in advice
        assert status["nextCommand"] is None

        fix = cli.world.edit("4g")  # a value that works on every node
        if tool == "quorumshift":
            cli.run(0, f"deploy --task-definition {fix} --every-node --replace --yes --no-wait")
        else:
            cli.world.update_all(fix)
        cli.wait(900)
        cli.run(0, "verify")
        assert cli.json(0, "status")["execution"] is None
        assert min(cli.revisions()) >= fix.rpartition(":")[2]
