"""Tests how blue/green reacts to the problems that the new tasks' launchers report."""

import pytest

from quorumshift.adapters.access import NodeCredentials
from quorumshift.wiring import Wiring
from tests.crash.scripted import BLUE, GREEN, IMAGE, Scripted

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]


class Launchers(Scripted):
    """Each green task has the problem ``cannot_join``. Once all of them vote, each has the problem
    ``fails_clients``."""

    def __init__(self, engine, monkeypatch, cannot_join="", fails_clients=""):
        super().__init__(engine=engine, strict=True)
        self.configure(raft_secret="orders/raft")
        self.request = {"image": IMAGE}
        self._cannot_join, self._fails_clients = cannot_join, fails_clients
        monkeypatch.setattr(Wiring, "task_checks", self)
        monkeypatch.setattr(
            "quorumshift.adapters.aws.secrets.NodeSecret", lambda *_: NodeCredentials
        )

    def find_access_problem(self, addresses, *, requires_reply):
        green = [address for address in addresses if address in GREEN]
        return f"{green[0]} {self._cannot_join}" if green and self._cannot_join else ""

    def find_client_problem(self, addresses):
        assert set(addresses) <= set(GREEN)
        has_problem = self._fails_clients and set(self.voters) == set(addresses)
        return f"{addresses[0]} {self._fails_clients}" if has_problem else ""

    def run_to_end(self):
        result = self.run()
        assert set(result.kinds) <= {"deployed"}, result.wrong
        return self.end[0], self.voters


def test_a_task_that_cannot_join_stops_the_deployment_before_traffic_shifts(engine, monkeypatch):
    world = Launchers(engine, monkeypatch, cannot_join="cannot log in to etcd")
    assert world.run_to_end() == ("RolledBack", {*BLUE})
    assert "AfterInstall failed" in world.cause
    assert "cannot log in to etcd" in world.cause


def test_a_version_that_fails_its_clients_after_the_handover_is_rolled_back(engine, monkeypatch):
    world = Launchers(engine, monkeypatch, fails_clients="failed a client's write")
    assert world.run_to_end() == ("RolledBack", {*BLUE})
    assert "failed a client's write" in world.cause


@pytest.mark.parametrize(
    "execution_input",
    [
        {"image": IMAGE, "allowDegraded": True},
        {"taskDefinition": "sample:11", "ignoreAlarms": True},
    ],
    ids=["fix", "rollback"],
)
def test_that_blocks_neither_a_fix_nor_a_rollback(engine, monkeypatch, execution_input):
    world = Launchers(engine, monkeypatch, fails_clients="failed a write")
    world.request = execution_input
    assert world.run_to_end() == ("Deployed", {*GREEN})


def test_tasks_without_problems_are_deployed(engine, monkeypatch):
    assert Launchers(engine, monkeypatch).run_to_end() == ("Deployed", {*GREEN})
