"""Tests metric checks, which compare green with blue.

The data arrives three minutes late, like a load balancer's. ``world`` simulates AWS and a cluster
with three blue voters, ``world.answer`` stubs an AWS call, and ``world.messages`` lists the
notifications (see ``conftest.py``).
"""

from contextlib import suppress

import pytest

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.deployment.analysis import (
    METRICS,
    Analysis,
    Comparison,
    ObservedStep,
    evaluate_metric_check,
)
from quorumshift.domain.deployment.progress import HookResult, build_step_evidence
from quorumshift.domain.errors import Transient
from tasks.wiring import evidence
from tests.crash.aws import when
from tests.crash.scripted import AFTER_BAKE, DEPLOYMENT, SERVER_ERROR
from tests.report.execution_data import findings_of
from tests.tasks.conftest import ECS_ENGINE
from tests.tasks.stubs import shift_traffic

LATENCY_CHECK = OwnCheck(
    "time",
    holds="green.latency <= IF(percent < 50, 3, 2) * blue.latency",
    metrics={"latency": "AWS/ApplicationELB TargetResponseTime Average"},
)
ORDERS_CHECK = OwnCheck(
    "paid", holds="green.n > 0", metrics={"n": "Orders Paid Sum Revision={revision}"}
)
COLOURS = {"targetgroup/green/1": "green", "targetgroup/blue/1": "blue"}
METRIC_DELAY_SECONDS = 180
NO_DATA = None


class Canary:
    """A deployment that is polled once a minute.

    ``data[dimension][minute]`` is a metric's value. The dimension ``12`` is green's revision, and
    ``paid`` is its number of paid orders per minute.
    """

    def __init__(self, world):
        self.world, self.status, self.paid = world, "Complete", 7
        self.data = {"blue": {}, "green": {}, "12": {}}
        groups = {"balancer": "app/lb/1", "target_groups": (*COLOURS,)}
        world.configure(checks=(ORDERS_CHECK, LATENCY_CHECK), poll_seconds=60, **groups)
        world.answer("cloudwatch.get_metric_data", self._get_metric_data)
        world.deploy(until_hook="BeforeAllowTraffic")
        world.sleep(60 - world.now % 60)
        self.poll_for_failure(minutes=3, green_percent=0, green_latency=99)  # test requests

    def poll_for_failure(self, minutes, green_percent, green_latency=1, blue_latency=1):
        """Send ``green_percent`` of the traffic to green, and report these latencies for each
        version.

        Return the cause if a poll fails the deployment, and otherwise an empty string.
        """
        shift_traffic(self.world, green_percent)
        for _ in range(minutes):
            if cause := self.world.run_state("PollDeployment")["meaning"]["cause"]:
                return cause
            now = self.world.now
            if green_percent < 100:
                self.data["blue"][now] = blue_latency
            if green_latency is not NO_DATA:
                self.data["green"][now] = green_latency
            self.data["12"][now] = self.paid
            self.world.sleep(60)
        return ""

    def list_percent_and_passed(self):
        """Return green's share of the traffic and whether it passed, for each logged result."""
        return [
            (entry["evidence"]["greenPercent"], entry["passed"]) for entry in self.world.evidence
        ]

    def last_hook_starts_handover(self):
        """Invoke AfterAllowTraffic, and return whether a handover has started."""
        with suppress(Transient):
            self.world.call("AfterAllowTraffic", self.world.event)
        return bool(self.world.handovers)

    def _get_metric_data(self, MetricDataQueries, StartTime, EndTime):
        since = StartTime.timestamp()
        until = EndTime.timestamp() - METRIC_DELAY_SECONDS
        results = []
        for query in MetricDataQueries:
            dimension = query["MetricStat"]["Metric"]["Dimensions"][0]["Value"]
            data = self.data[COLOURS.get(dimension, dimension)]
            points = {when(at): float(value) for at, value in data.items() if since <= at <= until}
            series = {"Timestamps": [*points], "Values": [*points.values()]}
            results.append({"Id": query["Id"], "StatusCode": self.status, **series})
        return {"MetricDataResults": results}


@pytest.fixture
def canary(world):
    return Canary(world)


def test_the_handover_waits_until_the_metrics_pass_with_all_traffic_on_green(canary):
    """The metrics arrive late, so the result for 100% takes six polls."""
    assert canary.poll_for_failure(minutes=30, green_percent=10) == ""
    assert canary.poll_for_failure(minutes=5, green_percent=100) == ""
    assert canary.list_percent_and_passed() == [(10, True)]
    assert canary.last_hook_starts_handover() is False
    (waiting_message,) = (
        finding.text for finding in findings_of(canary.world.state) if finding.kind == "metrics"
    )
    assert f"{ORDERS_CHECK.name}, {LATENCY_CHECK.name}" in waiting_message
    canary.poll_for_failure(minutes=1, green_percent=100)
    assert canary.list_percent_and_passed() == [(10, True), (100, True)]
    assert canary.last_hook_starts_handover() is True
    assert canary.poll_for_failure(minutes=15, green_percent=100, green_latency=9) == "", (
        "metrics are ignored during the handover"
    )


@ECS_ENGINE
def test_with_ecs_the_handover_waits_until_the_metrics_pass_with_all_traffic_on_green(world):
    world.configure(checks=(ORDERS_CHECK,))
    world.deploy_until_last_hook()
    assert world.invoke_hook(**AFTER_BAKE) == "IN_PROGRESS"
    assert world.handovers == {}
    evidence().write(DEPLOYMENT, HookResult(METRICS, True, "", build_step_evidence(100)))
    world.invoke_hook(**AFTER_BAKE)
    assert world.handovers


def test_a_slow_version_fails_as_soon_as_two_full_minutes_of_metrics_arrive(canary):
    """At 10% of the traffic, green's latency may be at most three times blue's."""
    assert canary.poll_for_failure(minutes=5, green_percent=10, green_latency=3.5) == ""
    cause = canary.poll_for_failure(minutes=1, green_percent=10)
    assert "green.latency = 3.5, blue.latency = 1, percent = 10" in cause
    assert canary.world.state["observation"]["meaning"]["error"] == "OwnCheckFailed"
    assert canary.list_percent_and_passed() == [(10, False)]


def test_at_the_last_hook_green_counts_as_having_all_traffic_whatever_the_weights_show(canary):
    """CodeDeploy shows 0% on green, but the metric checks are logged as passing at 100%."""
    canary.world.deployment.stages["AfterAllowTraffic"] = "InProgress"
    canary.poll_for_failure(minutes=6, green_percent=0)
    assert canary.list_percent_and_passed() == [(100, True)]


@pytest.mark.parametrize(
    "cause",
    ["green.latency", "InternalError", "target group"],
    ids=["no data points", "CloudWatch error", "no registered targets"],
)
def test_a_check_without_data_fails_after_ten_minutes_and_reports_why(canary, cause):
    canary.data["green"].clear()
    if cause == "InternalError":
        canary.status = cause
    if cause == "target group":
        canary.world.answer("elbv2.describe_target_health", {"TargetHealthDescriptions": []})
    assert canary.poll_for_failure(minutes=10, green_percent=10, green_latency=NO_DATA) == ""
    assert cause in canary.poll_for_failure(minutes=1, green_percent=10)


def test_logging_the_final_pass_is_retried_after_a_cloudwatch_logs_outage(canary):
    """The hook reads the pass from the log. High latency after the pass doesn't reverse it."""
    restore = canary.world.answer("logs.put_log_events", SERVER_ERROR)
    assert canary.poll_for_failure(minutes=8, green_percent=100) == ""
    assert canary.poll_for_failure(minutes=8, green_percent=100, green_latency=9) == ""
    restore()
    canary.poll_for_failure(minutes=3, green_percent=100)
    assert canary.list_percent_and_passed() == [(100, True)]


@pytest.mark.parametrize(
    "change",
    [
        lambda world: setattr(world.deployment, "description", "by hand"),
        lambda world: world.ignore_all_alarms(),
    ],
    ids=["another tool", "rollback"],
)
def test_bad_metrics_do_not_block_a_rollback_or_a_deployment_started_by_another_tool(
    canary, change
):
    change(canary.world)
    assert canary.poll_for_failure(minutes=12, green_percent=100, green_latency=9) == ""
    assert canary.last_hook_starts_handover() is True


def test_one_slow_minute_or_a_slowdown_of_both_versions_does_not_fail_the_deployment(canary):
    assert canary.poll_for_failure(minutes=5, green_percent=10) == ""
    assert canary.poll_for_failure(minutes=1, green_percent=10, green_latency=9) == ""
    assert (
        canary.poll_for_failure(minutes=15, green_percent=10, green_latency=9, blue_latency=9) == ""
    )


def test_late_data_is_judged_by_the_limit_of_the_traffic_step_in_which_it_was_measured(canary):
    """Green's latency may be three times blue's below 50% of the traffic, and twice from then
    on."""
    assert canary.poll_for_failure(minutes=6, green_percent=10, green_latency=2.5) == ""
    assert canary.poll_for_failure(minutes=5, green_percent=50, green_latency=2.5) == ""
    cause = canary.poll_for_failure(minutes=1, green_percent=50)
    assert "percent = 50" in cause


def test_an_all_at_once_shift_compares_green_with_blues_last_full_minute(canary):
    """Blue's latency of 50 is ignored, because the traffic shifted during that minute."""
    canary.poll_for_failure(minutes=1, green_percent=0, blue_latency=2)
    canary.poll_for_failure(minutes=1, green_percent=0, blue_latency=50)
    cause = canary.poll_for_failure(minutes=9, green_percent=100, green_latency=5)
    assert "green.latency = 5, blue.latency = 2, percent = 100" in cause


def test_bad_data_that_arrives_late_for_two_earlier_minutes_fails_the_deployment(canary):
    canary.poll_for_failure(minutes=12, green_percent=10)
    latency_by_minute = canary.data["green"]
    for minute in list(latency_by_minute)[4:6]:
        latency_by_minute[minute] = 9
    cause = canary.poll_for_failure(minutes=1, green_percent=10)
    assert "green.latency = 9" in cause


def test_two_checks_pass_even_if_their_good_minutes_differ(canary):
    """Each check has one bad minute in four: no paid orders, or a latency of 9."""
    for minute in range(10):
        canary.paid = 0 if minute % 4 == 2 else 7
        assert (
            canary.poll_for_failure(
                minutes=1, green_percent=100, green_latency=1 if minute % 4 else 9
            )
            == ""
        )
    assert canary.list_percent_and_passed() == [(100, True)]


def test_good_data_at_an_earlier_step_does_not_extend_the_ten_minute_wait_for_data(canary):
    assert canary.poll_for_failure(minutes=8, green_percent=10) == ""
    assert canary.poll_for_failure(minutes=10, green_percent=100, green_latency=NO_DATA) == ""
    cause = canary.poll_for_failure(minutes=1, green_percent=100)
    assert "10 min" in cause


@pytest.mark.parametrize(
    ("value", "ok"),
    [
        pytest.param(50, None, id="within one limit: undecided"),
        pytest.param(10, None, id="within both limits: undecided"),
        pytest.param(51, False, id="above both limits: fails"),
    ],
)
def test_data_between_two_polls_fails_only_if_it_violates_the_limits_of_both_traffic_steps(
    value: int, ok: bool | None
):
    """Green had 10% of the traffic at 60 s and 50% at 360 s, so the limit was either 10 or 50."""
    analysis = Analysis(
        0,
        (
            ObservedStep(10, at=60, until=60, waited=0),
            ObservedStep(50, at=360, until=360, waited=300),
        ),
    )
    series = {"green.n": dict.fromkeys((120.0, 180.0, 240.0), value)}
    answer, _ = evaluate_metric_check(
        Comparison("n", "green.n <= percent", minutes=2), series, analysis, waited=300
    )
    assert answer.ok is ok


def test_a_check_that_has_passed_fails_if_its_data_stops_arriving(canary):
    """The check waits ten minutes for new data. Its failure quotes the last value that it saw,
    which is the healthy default of 1."""
    assert canary.poll_for_failure(minutes=8, green_percent=10) == ""
    cause = canary.poll_for_failure(minutes=14, green_percent=10, green_latency=NO_DATA)
    assert "green.latency = 1" in cause
