"""Tests that adding a server kind takes only one package and one registry entry, with ``toy/`` as
the example."""

import contextlib
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from awsstage.core.block import take_block
from guard_tests.simulations.configuration_files import ONE_SERVICE
from quorumshift import registry
from quorumshift.config import load
from quorumshift.config.settings import RESOURCE_FIELDS, Settings
from quorumshift.doctor.checks import CheckState
from quorumshift.doctor.diagnose import diagnose
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.ports.tasks import Roster
from quorumshift.report.read.handover_simulation import preview_handover
from quorumshift.wiring import Wiring
from tests.doctor.accounts import build_expected, fit
from tests.sample import SETTINGS
from tests.servers.etcd.fake_servers import PORT, build_http_response, run_fake_server

pytestmark = pytest.mark.extended

FILE = (
    ONE_SERVICE
    + '[cluster]\nservices = ["a", "b", "c"]\n[raft]\ndialect = "toy"\ntoy.replicas = 2\n'
)


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setitem(registry.SERVERS, "toy", "guard_tests.servers.toy")
    (path := tmp_path / "quorumshift.toml").write_text(FILE, encoding="utf-8")
    return path


def observe_toy_cluster(file, replicas):
    """Return the wiring for ``file``, and its observation of three fake nodes. Their Raft group has
    ``replicas`` replicas, and the configuration requires two."""
    resources = {name: getattr(SETTINGS, name) for name in RESOURCE_FIELDS}
    environment = Settings.of(load(file, {"raft.port": PORT}), **resources).environment()
    wiring, block = Wiring(Settings.read(environment), {}.get), take_block()
    addresses = [block.task(number) for number in range(3)]
    state = json.dumps({"leader": addresses[0], "groups": {"orders": replicas}}).encode()
    tasks = tuple(Task(node, node, Colour.BLUE, ready=True) for node in addresses)
    vars(wiring)["service"] = SimpleNamespace(roster=lambda _: Roster(tasks, 3))

    def talk(connection):
        connection.recv(4096)
        connection.sendall(build_http_response(200, state))

    with contextlib.closing(block.lock), contextlib.ExitStack() as nodes:
        for address in addresses:
            nodes.enter_context(run_fake_server(address, talk))
        return wiring, wiring.observer.observe(None)


def test_registering_a_server_kind_adds_its_configuration_keys_and_defaults(file, monkeypatch):
    # 4222 is the toy server's default port.
    assert (load(file).raft.port, load(file).raft.options.replicas) == (4222, 2)
    monkeypatch.delitem(registry.SERVERS, "toy")
    with pytest.raises(InvalidConfiguration, match=r"raft\.toy is not a known key"):
        load(file)


@pytest.mark.parametrize(("replicas", "decision"), [(2, Decision.PROCEED), (1, Decision.ABORT)])
def test_health_check_fails_when_the_toy_server_reports_too_few_replicas(file, replicas, decision):
    wiring, observation = observe_toy_cluster(file, replicas)
    verdict = assess_health(observation, wiring.policy)
    assert (len(observation.voters), verdict.decision) == (3, decision)
    assert ("The group orders lacks a replica" in verdict.sentence) == (replicas == 1)


@pytest.mark.parametrize(
    ("capabilities", "reason"),
    [
        ({}, "toy does not support member removal"),
        ({"removal": True, "learners_at_a_time": 1}, "toy cannot transfer leadership"),
        ({"removal": True, "automatic_promotion": True}, "toy promotes new nodes automatically"),
    ],
)
def test_handover_preview_explains_which_server_capability_prevents_a_handover(
    file, capabilities, reason
):
    wiring, observation = observe_toy_cluster(file, 2)
    able = replace(wiring.raft.dialect, **capabilities)
    assert reason in preview_handover(observation, Colour.GREEN, able, wiring.policy).plan.sentence


def test_doctor_runs_the_server_kinds_own_check(file):
    """The check in ``toy/doctor.py`` requires more than one replica."""
    raft = load(file, {"raft.toy": {"replicas": 1}}).raft
    groups = diagnose(build_expected(raft=raft), fit())
    found = {one.name: one.state for group in groups for one in group.checks}
    assert found["replicas"] is CheckState.FAIL
