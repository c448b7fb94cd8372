"""Tests one poll of the metric checks. ``tests/tasks/test_metric_checks.py`` covers whole
deployments."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.deployment.analysis import (
    Analysis,
    Metric,
    ObservedStep,
    Series,
    has_passed,
)
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, HookResult, Traffic
from quorumshift.domain.deployment.serving import ForwardedGroup
from quorumshift.usecases.deployment.custom_checks import MetricAnalyzer
from tests.domain.cluster_builder import cluster

CHECKS = tuple(
    OwnCheck(name, holds="green.n > 0", metrics={"n": f"Orders {name} Sum Revision={{revision}}"})
    for name in ("paid", "sent")
)
DEPLOYMENT = Deployment("d-1", DeploymentStatus.RUNNING, traffic=Traffic(0, 100), revision=12)
# Green has had all traffic since second 60.
WAITING = Analysis(0, (ObservedStep(100, 60, 60, 0),), waits="waiting for data")
POLL = DeploymentObservation(
    300, 240, 3600, DEPLOYMENT, cluster=cluster(green=("g1",)), analysis=WAITING
)


class Account:
    """A fake for all of the analyzer's ports. ``Account(paid=1)`` means that the green revision's
    ``paid`` metric has been 1 for three minutes, and that other metrics have no data."""

    def __init__(self, **values: float) -> None:
        self.values, self.tasks = values, {"b1": "arn/app:11", "g1": "arn/app:12"}
        self.logged: list[HookResult] = []

    def read(self, wanted: Mapping[str, Metric], _since: float, _until: float) -> Series:
        return {
            name: dict.fromkeys((60.0, 120.0, 180.0), self.values[metric.name])
            for name, metric in wanted.items()
            if metric.name in self.values and metric.dimensions == {"Revision": "12"}
        }

    def revisions(self) -> dict[str, str]:
        return self.tasks

    def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
        return (ForwardedGroup("two", 100, ("g1",)),)

    def write(self, _deployment: str, result: HookResult) -> None:
        self.logged.append(result)


def analyze_poll(account: Any, poll: DeploymentObservation = POLL) -> DeploymentObservation:
    groups = ("targetgroup/one/1", "targetgroup/two/2")
    return MetricAnalyzer(CHECKS, "app/lb/1", groups, account, account, account, account).analyze(
        poll
    )


def test_a_pass_at_full_traffic_lists_every_check_and_ends_the_analysis() -> None:
    account = Account(paid=1, sent=1)
    seen = analyze_poll(account)
    (yes,) = account.logged
    assert yes.reason == "Your checks passed with 100% of traffic on green: paid, sent."
    assert seen.analysis is not None
    assert (seen.checks, seen.analysis.waits) == ((yes,), "")
    assert analyze_poll(account, seen) == replace(seen, analysis=None)


def test_a_failure_is_attributed_to_the_failed_check_not_to_a_check_without_data() -> None:
    (no,) = analyze_poll(Account(sent=0)).checks
    assert no.reason.startswith('your check "sent" failed')


def test_a_stopped_deployment_is_not_analyzed() -> None:
    ended = replace(POLL, deployment=replace(DEPLOYMENT, progress=DeploymentStatus.STOPPED))
    assert analyze_poll(Account(sent=0), ended) == ended


def test_analysis_needs_to_have_observed_blue_and_green_tasks_at_least_once() -> None:
    account = Account(paid=1, sent=1)
    del account.tasks["b1"]
    assert analyze_poll(account).checks == ()
    # An earlier poll that saw b1 is enough.
    assert has_passed(analyze_poll(account, analyze_poll(Account())).checks)


def test_a_pass_is_logged_once_and_does_not_carry_over_to_the_next_traffic_step() -> None:
    account = Account(paid=1, sent=1)
    half = replace(DEPLOYMENT, traffic=Traffic(50, 50))
    seen = replace(POLL, deployment=half, analysis=Analysis(0, (ObservedStep(50, 60, 60, 0),)))
    seen = analyze_poll(account, analyze_poll(account, seen))
    last = analyze_poll(account, replace(seen, deployment=DEPLOYMENT)).analysis
    assert [one.evidence["greenPercent"] for one in account.logged] == [50]
    assert last is not None
    assert last.waits == "waiting for metric data with 100% of traffic on green: paid, sent"
