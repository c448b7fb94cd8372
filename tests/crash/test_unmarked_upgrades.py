"""Tests that blue/green deploys etcd's next minor version only if it's marked irreversible.

Otherwise, a late rollback would start old tasks that can never join. The image's name doesn't show
the version here, so only the members' reports do.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.wiring import Wiring
from tests.crash.scripted import BLUE, GREEN, IMAGE, Scripted

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]


class Upgrade(Scripted):
    """The blue members run etcd 3.5.30, and all others run ``new_release``."""

    def __init__(self, engine, new_release, **request):
        super().__init__(engine=engine, strict=True)
        self.new_release = new_release
        self.request = {"image": IMAGE, **request}
        self.voters_seen = set()

    def _observe(self, addresses):
        view = super()._observe(addresses)
        self.voters_seen.add(frozenset(self.voters))
        reports = {
            address: replace(report, release=(3, 5, 30) if address in BLUE else self.new_release)
            for address, report in view.reports.items()
        }
        return replace(view, reports=reports)

    def run_to_end(self):
        """Check the invariants, and return the execution's last state. ``deployed`` is the check
        that expects a success when there are no faults."""
        result = self.run()
        assert set(result.kinds) <= {"deployed"}, result.wrong
        return self.end[0]


def test_an_unmarked_minor_upgrade_is_rolled_back_before_any_vote_moves(engine):
    world = Upgrade(engine, (3, 6, 1))
    assert world.run_to_end() == "RolledBack"
    assert world.voters_seen == {frozenset(BLUE)}
    assert "from 3.5.30 to 3.6.1" in world.cause
    assert "--irreversible" in world.cause
    assert "--irreversible" in world.messages[-1]


def test_a_minor_upgrade_that_is_marked_irreversible_is_deployed(engine):
    world = Upgrade(engine, (3, 6, 1), irreversible=True)
    assert (world.run_to_end(), world.voters) == ("Deployed", {*GREEN})


def test_a_patch_upgrade_needs_no_mark(engine):
    world = Upgrade(engine, (3, 5, 37))
    assert (world.run_to_end(), world.voters) == ("Deployed", {*GREEN})


@pytest.mark.parametrize("irreversible", [False, True])
def test_an_upgrade_that_skips_a_minor_version_is_rolled_back_even_if_marked(engine, irreversible):
    world = Upgrade(engine, (3, 7, 5), irreversible=irreversible)
    assert world.run_to_end() == "RolledBack"
    assert world.voters_seen == {frozenset(BLUE)}
    assert "Deploy the latest 3.6 release first" in world.cause
    assert "--irreversible" not in world.cause


def report_through_launchers(monkeypatch, release):
    def fetch_launchers(_, addresses):
        return dict.fromkeys(addresses, Launcher((0, 10, 0), release))

    monkeypatch.setattr(Wiring, "fetch_launchers", fetch_launchers)


@pytest.mark.parametrize(
    ("release", "irreversible", "advice"),
    [((3, 6, 1), False, "--irreversible"), ((3, 7, 5), True, "latest 3.6 release first")],
)
def test_a_release_that_the_launchers_report_is_refused_before_traffic_shifts(
    engine, monkeypatch, release, irreversible, advice
):
    report_through_launchers(monkeypatch, release)
    world = Upgrade(engine, release, irreversible=irreversible)
    assert world.run_to_end() == "RolledBack"
    assert "AfterInstall failed" in world.cause
    assert advice in world.cause


def test_a_marked_minor_upgrade_that_the_launchers_report_is_deployed(engine, monkeypatch):
    report_through_launchers(monkeypatch, (3, 6, 1))
    assert Upgrade(engine, (3, 6, 1), irreversible=True).run_to_end() == "Deployed"
