"""Green's metrics beside blue's, which come late, as those of a load balancer do."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from quorumshift.domain.description.checks import OwnCheck
from quorumshift.domain.errors import Transient
from quorumshift.domain.messages.findings import findings
from quorumshift.domain.rollout.checks.analysis import Analysis, Comparison, Share, judge
from quorumshift.domain.rollout.rollout import RolloutStage, StageStatus
from tasks.hooks import after_allow_traffic
from tests.adapters.aws.api import refusal
from tests.sample import SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.test_deploy_tasks import MARKED, started
from tests.tasks.test_own_checks import CALL, polls, shift
from tests.tasks.test_service_hooks import ask

TIME = OwnCheck(
    "time",
    holds="green.t <= IF(percent < 50, 3, 2) * blue.t",
    metrics={"t": "AWS/ApplicationELB TargetResponseTime Average"},
)
PAID = OwnCheck("paid", holds="green.n > 0", metrics={"n": "Orders Paid Sum Revision={revision}"})
COLOURS = {"targetgroup/sample-green/1": "green", "targetgroup/sample-blue/1": "blue"}
LATE_SECONDS = 180


class Canary:
    """A deployment that is looked at once a minute. ``data``: dimension → minute → value."""

    def __init__(self, aws: MemoryAws) -> None:
        self.aws, self.state = aws, started()
        self.state["timing"]["pollSeconds"] = 60
        self.data: dict[str, dict[float, float]] = {"blue": {}, "green": {}, "12": {}}
        self.status, self.paid = "Complete", 7
        aws.apis["cloudwatch"].answers["get_metric_data"] = self._answer
        aws.service.rollout = replace(aws.service.rollout, stages=())
        self.run(3, 0, green=99)  # test requests

    def run(self, minutes: int, percent: int, green: float | None = 1, blue: float = 1) -> str:
        """Why it must stop within so many minutes; empty: it goes on."""
        shift(self.aws, percent)
        clock = self.aws.service.clock
        for _ in range(minutes):
            if cause := polls(self.state)["cause"]:
                return str(cause)
            if percent < 100:
                self.data["blue"][clock.now()] = blue
            if green is not None:
                self.data["green"][clock.now()] = green
            self.data["12"][clock.now()] = self.paid
            clock.sleep(60)
        return ""

    def said(self) -> list[tuple[float, bool]]:
        """What the evidence holds."""
        lines = map(json.loads, self.aws.evidence)
        return [(one["evidence"]["greenPercent"], one["passed"]) for one in lines]

    def _answer(self, MetricDataQueries: Any, StartTime: datetime, EndTime: datetime) -> Any:
        results = []
        for query in MetricDataQueries:
            which = query["MetricStat"]["Metric"]["Dimensions"][0]["Value"]
            data = self.data[COLOURS.get(which, which)]
            known = [
                at
                for at in data
                if StartTime.timestamp() <= at <= EndTime.timestamp() - LATE_SECONDS
            ]
            times = [datetime.fromtimestamp(at, UTC) for at in known]
            found = {"Timestamps": times, "Values": [float(data[at]) for at in known]}
            results.append({"Id": query["Id"], "StatusCode": self.status, **found})
        return {"MetricDataResults": results}


@pytest.fixture
def canary(aws: MemoryAws, monkeypatch: pytest.MonkeyPatch) -> Canary:
    aws.description = MARKED
    settings = replace(
        SETTINGS, checks=(PAID, TIME), balancer="app/lb/1", target_groups=(*COLOURS,)
    )
    for name, value in settings.environment().items():
        monkeypatch.setenv(name, value)
    return Canary(aws)


def codedeploy_asks() -> None:
    try:
        after_allow_traffic.handler(CALL, None)
    except Transient as error:
        assert "have not said yes" in str(error)  # noqa: PT017 # it need not be raised


def ecs_asks() -> None:
    assert ask("POST_PRODUCTION_TRAFFIC_SHIFT", hookDetails={"waited": 300}) == "IN_PROGRESS"


@pytest.mark.parametrize("asks", [codedeploy_asks, ecs_asks])
def test_the_votes_wait_for_a_yes_with_all_users_on_green(
    canary: Canary, asks: Callable[[], None]
) -> None:
    assert canary.run(30, 10) == canary.run(5, 100) == ""
    asks()
    assert (canary.said(), canary.aws.executions) == ([(10, True)], {})
    (waits,) = (one.text for one in findings(canary.state) if one.kind == "metrics")
    assert waits == "waiting for data with 100 % on green: paid, time"
    canary.run(1, 100)
    asks()
    assert canary.said() == [(10, True), (100, True)]
    assert canary.aws.executions
    assert canary.run(20, 100, green=9) == "", "while the votes move, only alarms watch"


def test_a_bad_version_is_stopped_as_soon_as_two_whole_minutes_are_known(canary: Canary) -> None:
    assert canary.run(5, 10, green=3.5) == ""
    assert canary.run(1, 10) == (
        'your check "time" said no with 10 % of the traffic on green: not true for 2 min: '
        f"{TIME.holds}, with green.t = 3.5, blue.t = 1, percent = 10"
    )
    assert canary.state["observation"]["meaning"]["error"] == "OwnCheckFailed"
    assert canary.said() == [(10, False)]


def test_one_bad_minute_is_no_no_and_neither_is_what_slows_both(canary: Canary) -> None:
    assert canary.run(5, 10) == canary.run(1, 10, green=9) == canary.run(15, 10, 9, blue=9) == ""


def test_a_minute_is_judged_by_the_step_that_it_belongs_to(canary: Canary) -> None:
    assert canary.run(6, 10, green=2.5) == canary.run(5, 50, green=2.5) == ""
    assert canary.run(1, 50).endswith("percent = 50")


def test_all_at_once_is_compared_with_blues_last_whole_minute(canary: Canary) -> None:
    canary.run(1, 0, blue=2)
    canary.run(1, 0, blue=50)
    assert canary.run(9, 100, green=5).endswith("green.t = 5, blue.t = 2, percent = 100")


def test_at_the_last_hook_green_has_all_users_whatever_the_weights_say(canary: Canary) -> None:
    last = (RolloutStage("AfterAllowTraffic", StageStatus.RUNNING),)
    canary.aws.service.rollout = replace(canary.aws.service.rollout, stages=last)
    canary.run(6, 0)
    assert canary.said() == [(100, True)]


@pytest.mark.parametrize("why", ["no data for green.t", "InternalError", "their own target group"])
def test_no_data_is_a_no_after_ten_minutes(canary: Canary, why: str) -> None:
    canary.data["green"].clear()
    if why == "InternalError":
        canary.status = why
    if "group" in why:
        canary.aws.apis["elbv2"].answers["describe_target_health"] = {
            "TargetHealthDescriptions": []
        }
    assert canary.run(10, 10, green=None) == ""
    cause = canary.run(1, 10)
    assert "no yes within 10 min, which counts as no: " in cause
    assert why in cause


def test_bad_minutes_count_although_they_come_late(canary: Canary) -> None:
    canary.run(12, 10)
    canary.data["green"] |= dict.fromkeys(list(canary.data["green"])[4:6], 9)
    assert "green.t = 9" in canary.run(1, 10)


def test_two_checks_need_not_be_good_in_the_same_minutes(canary: Canary) -> None:
    for minute in range(10):
        canary.paid = 0 if minute % 4 == 2 else 7
        assert canary.run(1, 100, green=1 if minute % 4 else 9) == ""
    assert canary.said() == [(100, True)]


def test_the_last_hook_waits_no_longer_for_the_good_minutes_before(canary: Canary) -> None:
    assert canary.run(8, 10) == canary.run(10, 100, green=None) == ""
    assert "no yes within 10 min" in canary.run(1, 100)


@pytest.mark.parametrize(("value", "ok"), [(50, None), (10, None), (51, False)])
def test_between_two_looks_a_minute_may_belong_to_either_step(value: int, ok: bool | None) -> None:
    seen = Analysis(0, (Share(10, at=60, until=60, waited=0), Share(50, 360, 360, 300)))
    series = {"green.n": dict.fromkeys((120.0, 180.0, 240.0), value)}
    assert judge(Comparison("n", "green.n <= percent", 2), series, seen, 300)[0].ok is ok


def test_an_old_yes_does_not_last(canary: Canary) -> None:
    assert canary.run(8, 10) == ""
    assert "counts as no: last seen: " in canary.run(14, 10, green=None)


def test_the_last_yes_is_logged_until_the_hook_can_read_it(canary: Canary) -> None:
    logs = canary.aws.apis["logs"].answers
    works, logs["put_log_events"] = logs["put_log_events"], refusal("ThrottlingException")
    assert canary.run(8, 100) == canary.run(8, 100, green=9) == ""
    logs["put_log_events"] = works
    canary.run(3, 100)
    assert canary.said() == [(100, True)]


@pytest.mark.parametrize(
    "differs", [{"description": "by hand"}, {"overrideAlarmConfiguration": {"enabled": False}}]
)
def test_a_way_back_and_a_deployment_of_others_are_not_held(
    canary: Canary, differs: dict[str, Any]
) -> None:
    answers = canary.aws.apis["codedeploy"].answers
    told = answers["get_deployment"]
    answers["get_deployment"] = lambda **which: {
        "deploymentInfo": told(**which)["deploymentInfo"] | differs
    }
    assert canary.run(12, 100, green=9) == ""
    codedeploy_asks()
    assert canary.aws.executions
