"""The containers that answer for a declared server are added under the guard."""

import pytest

from quorumshift.servers.declared.config import Declaration
from tests.crash.faults import read
from tests.crash.rolling import world
from tests.engines.rolling import terminal

pytestmark = pytest.mark.extended

FIELDS = {"ready": "ready", "spare": "spare", "leader": "leads"}
"""Container → what it asks the server."""


class Aws(world.RollingWorld.aws_kind):
    def _definition(self, **given):
        found = super()._definition(**given)
        definition = found["taskDefinition"]
        if self._service.world.has_containers(definition["taskDefinitionArn"]):
            check = {"image": f"check@sha256:{'0' * 64}", "essential": False}
            check["healthCheck"] = {"command": ["CMD", "check"]}
            definition["containerDefinitions"][1:] = [{"name": name, **check} for name in FIELDS]
        return found

    def _task(self, task):
        described, played = super()._task(task), self._service.world
        if played.has_containers(task.set.revision):
            state = played.state_of(task.address)
            described["containers"] += [
                {"name": name, "healthStatus": "HEALTHY" if state.get(field) else "UNHEALTHY"}
                for name, field in FIELDS.items()
            ]
        return described


class Adding(world.RollingWorld):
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
    keys = {f"{name}_container": name for name in FIELDS}
    monkeypatch.setattr(world, "DECLARATION", Declaration(**keys))


@pytest.mark.parametrize(
    ("shape", "faults", "end"),
    [
        ("static", "", "Deployed"),
        ("pool", "", "Deployed"),
        ("pool-beside", "", "Deployed"),
        ("static", "bad:joins@0", "RolledBack"),
    ],
)
def test_check_containers_are_added_one_node_at_a_time_without_advice_to_unlock(shape, faults, end):
    played = Adding(faults, shape, old=False, new=True)
    assert (played.run().wrong, played.first.ended.at) == ((), end)
    assert [text for _, _, text in played.aws.messages if "quorumshift unlock" in text] == []


def test_a_revision_without_them_gets_no_node():
    played = Adding("", "static", old=False, new=False)
    played.run()
    assert played.service.ended == []
    assert any(
        "the ready container is missing" in " ".join(text.split())
        for *_, text in played.aws.messages
    )


def test_the_leader_goes_last():
    played = Adding("", "static", old=True, new=True)
    leader = played.cluster.nodes[played.cluster.leader].address
    assert played.run().wrong == ()
    assert [address for _, address, _ in played.service.ended].index(leader) == 2


@pytest.mark.slow
@pytest.mark.parametrize("by", ["rollback", "the team's tool"])
def test_the_deployment_that_added_them_can_be_undone(by, tmp_path, monkeypatch):
    played = Adding("", "static,unbaked", old=False, new=True)
    monkeypatch.setattr(terminal, "RollingWorld", lambda **_: played)
    with terminal.terminal("static", tmp_path) as at:
        at.somebody_deploys()
        at.until_ended()
        if by == "rollback":
            at.run(0, "rollback --yes")
        else:
            played.update_all(played.revert())
            at.wait(30)
            at.until_ended()
        assert at.revisions() == ["11"] * 3
