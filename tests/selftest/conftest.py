"""Runs self-tests in this process, under the printed policy, and checks their cleanup."""

import pytest

from awsstage.core.world import REGION
from quorumshift.cli.main import main
from tests.selftest.account import TESTER, deny, grant, inventory

SHORTER = {
    "quorumshift.selftest.program.TOGGLE_SECONDS": 10,
    "quorumshift.selftest.observer.PAUSE_SECONDS": 0.3,
    "quorumshift.selftest.locks.WATCH_SECONDS": 2,
    "quorumshift.probe.sandbox.infrastructure.PAUSE_SECONDS": 0.3,
}


@pytest.fixture
def ecs(aws, monkeypatch):
    from awsstage.ecs.engine import EcsEngine
    from awsstage.ecs.uncertain import Uncertain

    engine = next(engine for engine in aws.engines if isinstance(engine, EcsEngine))
    monkeypatch.setattr(engine.deployments, "uncertain", Uncertain())
    monkeypatch.setattr(engine, "stage_variables", False)
    return engine


@pytest.fixture
def typed(ecs, world, monkeypatch, tmp_path, capsys):
    """``typed(line, code)`` runs a command as the tester, and returns what it has printed."""
    monkeypatch.chdir(tmp_path)
    for name, seconds in SHORTER.items():
        monkeypatch.setattr(name, seconds)
    monkeypatch.setenv("AWS_ENDPOINT_URL", world.endpoint)
    monkeypatch.setenv("AWS_REGION", REGION)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", TESTER)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "rehearsal")

    def run(line, code=0):
        capsys.readouterr()
        ended = main(line.split())
        printed = capsys.readouterr()
        assert ended == code, printed.err + printed.out
        return printed.out or printed.err

    grant(world, run("policy selftest"))
    deny(world, "none:None")
    before = inventory(world)
    yield run
    assert inventory(world) == before
