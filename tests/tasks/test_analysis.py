"""Green's metrics beside blue's, which come late, as those of a load balancer do."""

from __future__ import annotations

from contextlib import suppress

import pytest

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.deployment.analysis import METRICS, Analysis, Comparison, Share, judge
from quorumshift.domain.deployment.progress import HookResult, at_step
from quorumshift.domain.errors import Transient
from quorumshift.report.findings import findings
from tasks.wiring import evidence
from tests.crash.aws import when
from tests.crash.scripted import DEPLOYMENT, DOWN
from tests.tasks.conftest import BY_ECS
from tests.tasks.test_own_checks import shift

TIME = OwnCheck(
    "time",
    holds="green.t <= IF(percent < 50, 3, 2) * blue.t",
    metrics={"t": "AWS/ApplicationELB TargetResponseTime Average"},
)
PAID = OwnCheck("paid", holds="green.n > 0", metrics={"n": "Orders Paid Sum Revision={revision}"})
COLOURS = {"targetgroup/green/1": "green", "targetgroup/blue/1": "blue"}
LATE_SECONDS = 180


class Canary:
    """A deployment that is polled once a minute. ``data``: dimension → minute → value."""

    def __init__(self, world):
        self.world, self.status, self.paid = world, "Complete", 7
        self.data = {"blue": {}, "green": {}, "12": {}}
        groups = {"balancer": "app/lb/1", "target_groups": (*COLOURS,)}
        world.configure(checks=(PAID, TIME), poll_seconds=60, **groups)
        world.answer("cloudwatch.get_metric_data", self._answer)
        world.deploy("BeforeAllowTraffic")
        world.sleep(60 - world.hub.now % 60)
        self.run(3, 0, green=99)  # test requests

    def run(self, minutes, percent, green=1, blue=1):
        """Why it must stop within so many minutes; empty: it goes on."""
        shift(self.world, percent)
        for _ in range(minutes):
            if cause := self.world.enter("PollDeployment")["meaning"]["cause"]:
                return cause
            now = self.world.hub.now
            if percent < 100:
                self.data["blue"][now] = blue
            if green is not None:
                self.data["green"][now] = green
            self.data["12"][now] = self.paid
            self.world.sleep(60)
        return ""

    def logged(self):
        return [(one["evidence"]["greenPercent"], one["passed"]) for one in self.world.evidence]

    def last_hook(self):
        """Whether it starts the handover."""
        with suppress(Transient):
            self.world.call("AfterAllowTraffic", self.world.event)
        return bool(self.world.handovers)

    def _answer(self, MetricDataQueries, StartTime, EndTime):
        since, until, results = StartTime.timestamp(), EndTime.timestamp() - LATE_SECONDS, []
        for query in MetricDataQueries:
            which = query["MetricStat"]["Metric"]["Dimensions"][0]["Value"]
            data = self.data[COLOURS.get(which, which)]
            known = {when(at): float(value) for at, value in data.items() if since <= at <= until}
            found = {"Timestamps": [*known], "Values": [*known.values()]}
            results.append({"Id": query["Id"], "StatusCode": self.status, **found})
        return {"MetricDataResults": results}


@pytest.fixture
def canary(world):
    return Canary(world)


def test_the_votes_wait_for_a_pass_with_all_users_on_green(canary):
    assert canary.run(30, 10) == canary.run(5, 100) == ""
    assert canary.logged() == [(10, True)]
    assert canary.last_hook() is False
    (waits,) = (one.text for one in findings(canary.world.state) if one.kind == "metrics")
    assert "paid, time" in waits
    canary.run(1, 100)
    assert canary.logged() == [(10, True), (100, True)]
    assert canary.last_hook() is True
    assert canary.run(15, 100, green=9) == "", "while the votes move, only alarms watch"


@BY_ECS
def test_the_last_hook_of_ecs_waits_for_that_pass_too(world):
    world.configure(checks=(PAID,))
    world.deploy()
    assert world.hook(hookDetails={"waited": 300}) == "IN_PROGRESS"
    assert world.handovers == {}
    evidence().write(DEPLOYMENT, HookResult(METRICS, True, "", at_step(100)))
    world.hook(hookDetails={"waited": 300})
    assert world.handovers


def test_a_bad_version_is_stopped_as_soon_as_two_whole_minutes_are_known(canary):
    assert canary.run(5, 10, green=3.5) == ""
    assert "green.t = 3.5, blue.t = 1, percent = 10" in canary.run(1, 10)
    assert canary.world.state["observation"]["meaning"]["error"] == "OwnCheckFailed"
    assert canary.logged() == [(10, False)]


def test_at_the_last_hook_green_has_all_users_whatever_the_weights_say(canary):
    canary.world.deployment.stages["AfterAllowTraffic"] = "InProgress"
    canary.run(6, 0)
    assert canary.logged() == [(100, True)]


@pytest.mark.parametrize("why", ["green.t", "InternalError", "target group"])
def test_no_data_fails_after_ten_minutes(canary, why):
    canary.data["green"].clear()
    if why == "InternalError":
        canary.status = why
    if why == "target group":
        canary.world.answer("elbv2.describe_target_health", {"TargetHealthDescriptions": []})
    assert canary.run(10, 10, green=None) == ""
    assert why in canary.run(1, 10)


def test_the_last_pass_is_logged_until_the_hook_can_read_it(canary):
    mend = canary.world.answer("logs.put_log_events", DOWN)
    assert canary.run(8, 100) == canary.run(8, 100, green=9) == ""
    mend()
    canary.run(3, 100)
    assert canary.logged() == [(100, True)]


@pytest.mark.parametrize("differs", [{"description": "by hand"}, {"ignores_alarms": True}])
def test_a_rollback_and_a_deployment_of_others_are_not_held(canary, differs):
    vars(canary.world.deployment).update(differs)
    assert canary.run(12, 100, green=9) == ""
    assert canary.last_hook() is True


def test_one_bad_minute_is_no_failure_and_neither_is_what_slows_both(canary):
    assert canary.run(5, 10) == canary.run(1, 10, green=9) == canary.run(15, 10, 9, blue=9) == ""


def test_a_minute_is_judged_by_the_step_that_it_belongs_to(canary):
    assert canary.run(6, 10, green=2.5) == canary.run(5, 50, green=2.5) == ""
    assert "percent = 50" in canary.run(1, 50)


def test_all_at_once_is_compared_with_blues_last_whole_minute(canary):
    canary.run(1, 0, blue=2)
    canary.run(1, 0, blue=50)
    assert "green.t = 5, blue.t = 2, percent = 100" in canary.run(9, 100, green=5)


def test_bad_minutes_count_although_they_come_late(canary):
    canary.run(12, 10)
    canary.data["green"] |= dict.fromkeys(list(canary.data["green"])[4:6], 9)
    assert "green.t = 9" in canary.run(1, 10)


def test_two_checks_need_not_be_good_in_the_same_minutes(canary):
    for minute in range(10):
        canary.paid = 0 if minute % 4 == 2 else 7
        assert canary.run(1, 100, green=1 if minute % 4 else 9) == ""
    assert canary.logged() == [(100, True)]


def test_the_last_hook_waits_no_longer_for_the_good_minutes_before(canary):
    assert canary.run(8, 10) == canary.run(10, 100, green=None) == ""
    assert "10 min" in canary.run(1, 100)


@pytest.mark.parametrize(("value", "ok"), [(50, None), (10, None), (51, False)])
def test_between_two_looks_a_minute_may_belong_to_either_step(value: int, ok: bool | None):
    seen = Analysis(0, (Share(10, at=60, until=60, waited=0), Share(50, 360, 360, 300)))
    series = {"green.n": dict.fromkeys((120.0, 180.0, 240.0), value)}
    assert judge(Comparison("n", "green.n <= percent", 2), series, seen, 300)[0].ok is ok


def test_an_old_pass_does_not_last(canary):
    assert canary.run(8, 10) == ""
    assert "green.t = 1" in canary.run(14, 10, green=None)
