"""``quorumshift list`` in a region with many guards. ``benchmarks/listing.py`` times the same."""

from __future__ import annotations

from unittest import mock

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.errors import Transient
from quorumshift.domain.overview import GuardRow
from tests.adapters.aws.api import refusal
from tests.cli.fake_region import PAGE, Region, _paged

pytestmark = pytest.mark.extended


def test_it_reads_every_page_and_one_mute_guard_hides_no_other():
    region = Region(PAGE + 5, mute={"guard-007"})
    code, found = region.listed()
    assert [one["guard"] for one in found["guards"]] == region.names
    assert [one["guard"] for one in found["guards"] if not one["quorum"]] == ["guard-007"]
    assert "AccessDenied" in found["guards"][7]["trouble"]
    assert ({one["phase"] for one in found["guards"]}, found["unguarded"]) == ({"idle"}, [])
    assert (code, region.calls.count("list_services")) == (1, PAGE + 5)
    assert {name.split("_")[0] for name in region.calls} == {"describe", "get", "invoke", "list"}


class BusyEcs:
    """So many services, of which one is an etcd, under ECS's quota for task definitions. It is
    also the clock. ``others``: the calls a second that the rest of the account makes."""

    def __init__(self, count, others):
        self.names = [*(f"web-{number}" for number in range(count)), "zz-etcd"]
        self.time, self.tokens, self.refill, self.throttled = 0.0, 50.0, 20 - others, 0

    def now(self):
        return self.time

    def sleep(self, seconds):
        self.time += seconds
        self.tokens = min(50, self.tokens + seconds * self.refill)

    def operations(self):
        def described(services, **_):
            each = ({"serviceName": n, "taskDefinition": n, "desiredCount": 3} for n in services)
            return {"services": list(each)}

        return {
            "list_clusters": _paged(["main"], "clusterArns", "nextToken"),
            "list_services": _paged(self.names, "serviceArns", "nextToken"),
            "describe_services": described,
            "describe_task_definition": self._definition,
        }

    def _definition(self, taskDefinition):
        if self.tokens < 1:
            self.throttled += 1
            raise Transient("Rate exceeded")
        self.tokens -= 1
        container = {"name": "app", "image": taskDefinition.removeprefix("zz-")}
        return {"taskDefinition": {"containerDefinitions": [container]}}


def search(ecs):
    """One call after the other, so that they can share the clock."""
    region = Region(0)
    region.operations["ecs"] = ecs.operations()
    with (
        mock.patch("quorumshift.adapters.clock.SystemClock", return_value=ecs),
        mock.patch("quorumshift.adopt.unguarded.WORKERS", 1),
    ):
        return region.listed()


@pytest.mark.parametrize(("others", "is_throttled"), [(4, False), (18, True)])
def test_a_thousand_services_are_searched_within_the_quota(others, is_throttled):
    ecs = BusyEcs(1000, others)
    code, found = search(ecs)
    assert (code, [one["services"] for one in found["unguarded"]]) == (0, [["zz-etcd"]])
    assert bool(ecs.throttled) is is_throttled


def test_a_search_that_stays_throttled_ends_and_says_so():
    code, found = search(BusyEcs(60, others=20))
    assert code == 1
    assert "Rate exceeded" in found["trouble"]


def test_the_guards_are_printed_before_a_search_that_fails(capsys):
    region, before = Region(1), []

    def refuse():
        before.append(capsys.readouterr().out)
        raise refusal("AccessDeniedException", "ListClusters")

    region.operations["ecs"]["list_clusters"] = refuse
    with mock.patch("quorumshift.adapters.aws.account.Account", return_value=region):
        assert main(["list"]) == 1
    assert "guard-000" in before[0]
    assert "ListClusters" in capsys.readouterr().err
    assert [one["guard"] for one in region.listed()[1]["guards"]] == ["guard-000"]


def test_long_names_fit_a_terminal(capsys, monkeypatch):
    row = GuardRow("g" * 25, "c" * 60, (), "0.10.0", None, 29, 30, "rolling back", "it is so " * 20)
    monkeypatch.setattr("quorumshift.cli.listing.read_guard_rows", lambda *_: (row,))
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    with mock.patch("quorumshift.adapters.aws.account.Account", return_value=Region(0)):
        main(["list"])
    page = capsys.readouterr().out
    assert row.guard in page
    assert row.cluster in page
    assert max(map(len, page.splitlines())) <= 80
