"""Tests the *gates*: rules that block the release of every node, such as a bake or a freeze.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys),
``deaf`` (ECS events are lost), ``unbaked`` (no bake), ``asks`` (approval is required) and ``hold``
(a failed deployment is held). Faults include ``bad:alarm`` (the new version fires an alarm),
``checks`` (a custom check is configured) and ``approve@N`` (approval comes at second N). The fault
``closed@0+120`` is a freeze of 120 seconds. The first argument of ``run`` and ``json`` is the
expected exit code.

In ``world``, ``service`` is ECS. The periodic reconciler runs every 600 seconds.
"""

import pytest

from guard_tests.crash.world import KINDS, RollingWorld
from guard_tests.simulations.scenarios import cluster
from quorumshift.domain.errors import Transient
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.decision import decide
from tests.crash.faults import read

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


@pytest.fixture
def steps(monkeypatch):
    """Map each rule to the kinds of step that the guard chose while that rule blocked the next
    node. The key ``None`` has the steps chosen while no rule did."""
    steps_by_rule = {}

    def deciding(*arguments):
        decision = decide(*arguments)
        step, due = decision.move.step, decision.poll.due
        gate = decision.poll.rule if decision.poll.rule is Rule.SERVICE_MISSING else None
        kinds = steps_by_rule.setdefault(gate or (due[0].rule if due else None), set())
        kinds.update([str(step.kind)] if step else [])
        return decision

    for module in ("deployment", "steps", "repair"):
        monkeypatch.setattr(f"quorumshift_guard.decisions.duties.{module}.decide", deciding)
    return steps_by_rule


@pytest.mark.parametrize(
    ("rule", "how", "faults"),
    [
        pytest.param(
            Rule.NOT_FOLLOWED, "unbaked", "", id="not followed yet"
        ),  # every external deployment meets these first two
        pytest.param(Rule.STABILISING, "unbaked", "", id="stabilising"),
        pytest.param(Rule.CHECKS, "unbaked", "checks@0", id="custom check"),
        pytest.param(Rule.BAKING, "", "", id="baking"),
        pytest.param(Rule.APPROVAL, "unbaked,asks", "approve@90", id="approval"),
        pytest.param(Rule.FREEZE, "unbaked", "closed@0+120", id="freeze"),
        pytest.param(Rule.BAD_VERSION, "unbaked", "bad:alarm@0", id="bad version"),
        pytest.param(Rule.HELD, "unbaked,hold", "bad:alarm@0", id="held"),
    ],
)
def test_no_node_is_released_while_a_gate_is_closed(steps, rule, how, faults):
    assert (
        RollingWorld(read(faults, KINDS), engine=f"rolling:static,outside,{how}").run().wrong == ()
    )
    assert steps[rule] <= {"lock", "transfer"}  # `transfer` moves the leadership
    assert "release" in steps[None]


def test_guard_takes_no_step_while_a_service_is_missing(steps, cluster):
    cli = cluster("static,outside,deaf")
    cli.wait(700)
    describe = cli.world.aws._described
    cli.world.aws._described = lambda name: (
        describe(name) | ({"status": "INACTIVE"} if name == "node-3" else {})
    )
    cli.world.service.update("node-1", cli.world.register("new"))
    cli.wait(700)
    assert steps[Rule.SERVICE_MISSING] == set()


@pytest.mark.parametrize("shape", ["static", "double"])
def test_pause_takes_effect_after_a_failed_dynamodb_read_and_is_first_in_status(cluster, shape):
    cli = cluster(f"{shape},outside")
    table, errors = cli.world.aws.operations["dynamodb"], []
    get_item = table["get_item"]

    def read(**given):
        if errors and cli.world.calls.made[-1].by == "PollDeployment":
            raise errors.pop()
        return get_item(**given)

    table["get_item"] = read
    cli.somebody_deploys()
    cli.wait(290)  # the canary's 300-second bake is nearly over
    errors.append(Transient("connection reset"))
    cli.until(lambda: not errors)
    cli.run(0, "pause --initiator Kim")
    assert cli.run(0, "status").startswith("paused Kim has paused the deployment.")
    cli.wait(120)
    assert len(cli.world.service.ended) == 1  # only the task that the canary replaced has stopped
