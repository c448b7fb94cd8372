"""``quorumshift wait`` ends with the verdict on what its command has deployed."""

from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import wait
from tests.crash.faults import Fault
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.terminal import terminal


def applying(at, monkeypatch, *, deploys=True, lasts=10, code=0):
    """The team's tool updates its services, and ends after ``lasts`` seconds."""

    def run(words, **_):
        assert words == ["apply"]
        if deploys:
            at.world.update_all(at.world.register(FIRST))
        at.world.hub.sleep(lasts)
        return SimpleNamespace(returncode=code)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))


@pytest.mark.parametrize(
    ("shape", "faults", "lasts", "code", "said"),
    [
        ("static,unbaked", "", 0, 0, "Deployed"),
        ("double,unbaked,deaf", "", 0, 0, "Deployed"),
        ("double", "bad:voter@0+8", 0, 3, "Rolled back (VoterCrashed)"),
        ("double", "bad:voter@0+8", 600, 3, "Rolled back (VoterCrashed)"),
        ("double,hold", "bad:voter@0+8", 0, 1, "Held"),
    ],
)
def test_it_ends_as_the_deployment_does(shape, faults, lasts, code, said, tmp_path, monkeypatch):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal(shape, tmp_path, faults) as at:
        applying(at, monkeypatch, lasts=lasts)
        assert said in at.run(code, "wait apply")
        assert set(at.revisions()) == {"12"} or code


def test_a_version_that_ecs_rolled_back_unseen_is_no_success(tmp_path, monkeypatch):
    with terminal("double,deaf", tmp_path, "bad:crashes@0") as at:
        at.world.deeds.do(Fault("breaker", 0))
        applying(at, monkeypatch)
        assert "Deployed" not in at.run(3, "wait apply")


def test_an_earlier_rollback_does_not_count_if_nothing_is_deployed(tmp_path, monkeypatch):
    with terminal("double", tmp_path, "bad:crashes@0") as at:
        at.somebody_deploys()
        at.until_ended()
        applying(at, monkeypatch, deploys=False)
        assert at.json(0, "wait apply") == {"unchanged": True}
        applying(at, monkeypatch, deploys=False, code=7)
        assert "apply ended with 7" in at.run(1, "wait apply")
