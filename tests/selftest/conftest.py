"""Fixtures that run self-tests in this process, with only the permissions of ``policy
selftest``."""

import pytest

from awsstage.core.world import REGION
from quorumshift.cli.main import main
from tests.selftest.account import TESTER, deny_action, grant_policy, list_account_resources

SHORTENED_WAITS = {
    "quorumshift.selftest.program.TOGGLE_SECONDS": 10,
    "quorumshift.selftest.observer.PAUSE_SECONDS": 0.3,
    "quorumshift.selftest.locks.WATCH_SECONDS": 2,
    "quorumshift.probe.sandbox.infrastructure.PAUSE_SECONDS": 0.3,
}


@pytest.fixture
def ecs(aws, monkeypatch):
    """Return the simulated ECS, with default settings for the behaviour that AWS doesn't
    document."""
    from awsstage.ecs.engine import EcsEngine
    from awsstage.ecs.uncertain import Uncertain

    engine = next(engine for engine in aws.engines if isinstance(engine, EcsEngine))
    monkeypatch.setattr(engine.deployments, "uncertain", Uncertain())
    monkeypatch.setattr(engine, "stage_variables", False)
    return engine


@pytest.fixture
def typed(ecs, world, monkeypatch, tmp_path, capsys):
    """Yield ``typed(line, code)``, which runs a command, asserts its exit code and returns its
    output.

    After the test, assert that the account has the same resources as before.
    """
    monkeypatch.chdir(tmp_path)
    for name, seconds in SHORTENED_WAITS.items():
        monkeypatch.setattr(name, seconds)
    monkeypatch.setenv("AWS_ENDPOINT_URL", world.endpoint)
    monkeypatch.setenv("AWS_REGION", REGION)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", TESTER)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "rehearsal")

    def run(line, code=0):
        capsys.readouterr()
        exit_code = main(line.split())
        printed = capsys.readouterr()
        assert exit_code == code, printed.err + printed.out
        return printed.out or printed.err

    grant_policy(world, run("policy selftest"))
    deny_action(world, "none:None")
    before = list_account_resources(world)
    yield run
    assert list_account_resources(world) == before
