"""Each rule that holds back all nodes is reported under its name, and no node goes meanwhile."""

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.decision import decide
from tests.crash.faults import read
from tests.crash.rolling.world import KINDS, RollingWorld
from tests.engines.rolling.scenarios import cluster

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


@pytest.fixture
def steps(monkeypatch):
    """Rule → the kinds of the steps that were decided while it held the first due node."""
    found = {}

    def deciding(*given):
        decision = decide(*given)
        step, due = decision.move.step, decision.poll.due
        gate = decision.poll.rule if decision.poll.rule is Rule.SERVICE_MISSING else None
        kinds = found.setdefault(gate or (due[0].rule if due else None), set())
        kinds.update([str(step.kind)] if step else [])
        return decision

    for user in ("deployment", "steps", "repair"):
        monkeypatch.setattr(f"quorumshift.guard.decisions.duties.{user}.decide", deciding)
    return found


@pytest.mark.parametrize(
    ("rule", "how", "faults"),
    [
        (Rule.NOT_FOLLOWED, "unbaked", ""),
        (Rule.STABILISING, "unbaked", ""),
        (Rule.CHECKS, "unbaked", "checks@0"),
        (Rule.BAKING, "", ""),
        (Rule.APPROVAL, "unbaked,asks", "approve@90"),
        (Rule.FREEZE, "unbaked", "closed@0+120"),
        (Rule.BAD_VERSION, "unbaked", "bad:alarm@0"),
        (Rule.HELD, "unbaked,hold", "bad:alarm@0"),
    ],
)
def test_a_gate(steps, rule, how, faults):
    assert (
        RollingWorld(read(faults, KINDS), engine=f"rolling:static,outside,{how}").run().wrong == ()
    )
    assert steps[rule] <= {"lock", "transfer"}
    assert "release" in steps[None]


def test_service_missing(steps, cluster):
    at = cluster("static,outside,deaf")
    at.wait(700)
    describe = at.world.aws._described
    at.world.aws._described = lambda name: (
        describe(name) | ({"status": "INACTIVE"} if name == "node-3" else {})
    )
    at.world.service.update("node-1", at.world.register("new"))
    at.wait(700)
    assert steps[Rule.SERVICE_MISSING] == set()


@pytest.mark.parametrize("shape", ["static", "double"])
def test_a_pause_comes_first_in_status_and_holds_after_a_lost_read(cluster, shape):
    at = cluster(f"{shape},outside")
    table, errors = at.world.aws.operations["dynamodb"], []
    get_item = table["get_item"]

    def read(**given):
        if errors and at.world.calls.made[-1].by == "PollDeployment":
            raise errors.pop()
        return get_item(**given)

    table["get_item"] = read
    at.somebody_deploys()
    at.wait(290)
    errors.append(Transient("connection reset"))
    at.until(lambda: not errors)
    at.run(0, "pause --initiator Kim")
    assert at.run(0, "status").startswith("paused Kim has paused the deployment.")
    at.wait(120)
    assert len(at.world.service.ended) == 1
