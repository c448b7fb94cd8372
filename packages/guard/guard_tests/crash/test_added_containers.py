"""Tests guarded deployments that add *check containers* to a declared server.

A check container is a sidecar whose ECS health status reports one check, such as readiness.
``world.py`` explains the service layouts (``static``, ``pool``) and faults (``bad:joins@0``: new
nodes never join). ``run().wrong`` lists the invariant violations, and ``service.ended`` the stopped
tasks.

``static`` has one service per node. ``pool`` (stop first) and ``pool-beside`` (start first) share
one service, and ``unbaked`` disables the bake. ``first.ended.at`` is the first execution's final
state.
"""

import pytest

from guard_tests.crash import world
from guard_tests.simulations import terminal
from quorumshift_guard.servers.declared.config import Declaration
from tests.crash.faults import read

pytestmark = pytest.mark.extended

FIELDS = {"ready": "ready", "spare": "spare", "leader": "leads"}
"""The field of the server's state that each check container reports."""


class Aws(world.RollingWorld.aws_kind):
    """Adds the check containers to ECS's descriptions of task definitions and tasks."""

    def _definition(self, **request):
        response = super()._definition(**request)
        definition = response["taskDefinition"]
        if self._service.world.has_containers(definition["taskDefinitionArn"]):
            check = {"image": f"check@sha256:{'0' * 64}", "essential": False}
            check["healthCheck"] = {"command": ["CMD", "check"]}
            definition["containerDefinitions"][1:] = [{"name": name, **check} for name in FIELDS]
        return response

    def _task(self, task):
        described, scenario = super()._task(task), self._service.world
        if scenario.has_containers(task.set.revision):
            state = scenario.state_of(task.address)
            described["containers"] += [
                {"name": name, "healthStatus": "HEALTHY" if state.get(field) else "UNHEALTHY"}
                for name, field in FIELDS.items()
            ]
        return described


class CheckContainerWorld(world.RollingWorld):
    """``old`` and ``new`` set whether the old and new revisions have the check containers."""

    aws_kind = Aws

    def __init__(self, faults, shape, *, old, new):
        super().__init__(read(faults, world.KINDS), engine=f"rolling:{shape},declared,outside")
        first = self.service.tasks[0].set.revision
        self.has_containers = lambda revision: old if revision == first else new
        self.service.world = self
        self._shortcuts = {}  # ECS's answers change with the server's

    def state_of(self, address):
        return self.server.state(address, self._observe([address]).reports) or {}


@pytest.fixture(autouse=True)
def by_containers(monkeypatch):
    """Configure the guard to read the check containers instead of making HTTP requests."""
    keys = {f"{name}_container": name for name in FIELDS}
    monkeypatch.setattr(world, "DECLARATION", Declaration(**keys))


@pytest.mark.parametrize(
    ("shape", "faults", "end"),
    [
        pytest.param("static", "", "Deployed", id="static nodes"),
        pytest.param("pool", "", "Deployed", id="shared service that stops first"),
        pytest.param("pool-beside", "", "Deployed", id="shared service that starts first"),
        pytest.param(
            "static", "bad:joins@0", "RolledBack", id="static nodes whose new version never joins"
        ),
    ],
)
def test_check_containers_are_added_one_node_at_a_time_without_advice_to_unlock(shape, faults, end):
    scenario = CheckContainerWorld(faults, shape, old=False, new=True)
    assert (scenario.run().wrong, scenario.first.ended.at) == ((), end)
    assert [text for _, _, text in scenario.aws.messages if "quorumshift unlock" in text] == []


def test_no_node_is_replaced_if_the_new_revision_lacks_the_check_containers():
    scenario = CheckContainerWorld("", "static", old=False, new=False)
    scenario.run()
    assert scenario.service.ended == []
    assert any(
        "the ready container is missing" in " ".join(text.split())
        for *_, text in scenario.aws.messages
    )


def test_leader_reported_by_a_check_container_is_replaced_last():
    """``service.ended`` is in stopping order, so index 2 is the last of the three nodes."""
    scenario = CheckContainerWorld("", "static", old=True, new=True)
    leader = scenario.cluster.nodes[scenario.cluster.leader].address
    assert scenario.run().wrong == ()
    assert [address for _, address, _ in scenario.service.ended].index(leader) == 2


@pytest.mark.slow
@pytest.mark.parametrize("by", ["rollback", "the team's tool"])
def test_deployment_that_added_the_check_containers_can_be_rolled_back(by, tmp_path, monkeypatch):
    """Revision 11 is the original, which has no check containers."""
    scenario = CheckContainerWorld("", "static,unbaked", old=False, new=True)
    monkeypatch.setattr(terminal, "RollingWorld", lambda **_: scenario)
    with terminal.terminal("static", tmp_path) as cli:
        cli.somebody_deploys()
        cli.until_ended()
        if by == "rollback":
            cli.run(0, "rollback --yes")
        else:
            scenario.update_all(scenario.revert())
            cli.wait(30)
            cli.until_ended()
        assert cli.revisions() == ["11"] * 3
