"""Runs a team's own checks: paths, functions and metrics."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.analysis import (
    BASELINE_SECONDS,
    METRICS,
    Analysis,
    Comparison,
    Condition,
    Metric,
    has_passed,
    is_analysed,
    judge,
    moved,
    parse_metric,
)
from quorumshift.domain.deployment.checks import (
    Answer,
    counted,
    event,
    green_percent,
    judged,
    read_status,
)
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import (
    Deployment,
    HookResult,
    Progress,
    answers_that_count,
    given_at,
)
from quorumshift.domain.errors import Transient
from quorumshift.logs import logger
from quorumshift.ports.deployments import Evidence
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.ports.traffic import CheckFunctions, MetricReader, Probe, ProductionRoute

_PAUSE = 1.0
"""Seconds between two attempts."""


@dataclass(frozen=True, slots=True)
class OwnChecks:
    """Runs the team's path and function checks, in the order of ``checks``. ``family``: of the
    service's task definitions. ``test_url``: the test listener."""

    checks: tuple[OwnCheck, ...]
    service: str
    family: str
    test_url: str
    functions: CheckFunctions
    probe: Probe
    clock: Clock

    def ask(self, deployment: Deployment, so_far: HookResult) -> HookResult:
        """Run the checks until one fails, and add their results to ``so_far``. Never raises.

        A deployment that ignores the alarms is a rollback, which no broken check may block.
        """
        if deployment.ignores_alarms:
            return so_far
        asked = event(self.service, self.family, self.test_url, deployment)
        said: dict[str, Answer] = {}
        for check in self.checks:
            said[check.name] = self._answer(check, asked)
            if not said[check.name].ok:
                break
        return judged(so_far, said, green_percent(deployment))

    def _answer(self, check: OwnCheck, asked: Mapping[str, Any]) -> Answer:
        """Run one check, and retry it until it responds or its time is over."""
        until = self.clock.now() + check.seconds
        while True:
            answer = self._try(check, asked, until - self.clock.now())
            now = self.clock.now()
            if answer.ok is not None or now + _PAUSE >= until:
                return counted(answer, check.seconds, late=now > until)
            self.clock.sleep(_PAUSE)

    def _try(self, check: OwnCheck, asked: Mapping[str, Any], seconds: float) -> Answer:
        if check.function:
            return self.functions.ask(check.function, asked, seconds)
        seen = self.probe.status(self.test_url.rstrip("/") + check.path, seconds)
        return read_status(seen.code, check.status, seen.text)


def votes_may_move(deployment: Deployment, evidence: Evidence) -> bool:
    """Whether the metric checks allow the handover. Raises ``Transient``."""
    return not is_analysed(deployment) or has_passed(evidence.read(deployment.id))


@dataclass(frozen=True, slots=True)
class MetricAnalyzer:
    """Reads the metrics that the team's checks compare. ``balancer``, ``groups``: the load balancer
    and both target groups, as CloudWatch's dimensions name them."""

    checks: tuple[OwnCheck, ...]
    balancer: str
    groups: tuple[str, ...]
    metrics: MetricReader
    route: ProductionRoute
    tasks: TaskDiscovery
    evidence: Evidence

    def look(self, seen: DeploymentObservation) -> DeploymentObservation:
        """Add the current result of the analysis to ``seen``. No response from AWS counts as no
        data."""
        if seen.deployment.progress is not Progress.RUNNING or not is_analysed(seen.deployment):
            return seen
        if has_passed(seen.checks):  # the votes may be moving
            return replace(seen, analysis=None)
        analysis = moved(seen.analysis or Analysis(seen.at), seen.deployment, seen.at, seen.waited)
        if analysis.shares and not analysis.is_over:
            analysis = self._judged(analysis, seen)
        if analysis.found is None or analysis.found in seen.checks:
            return replace(seen, analysis=analysis)
        try:
            self.evidence.write(seen.deployment.id, analysis.found)
        except Transient as error:  # the next poll tries again
            logger.warning("Could not write to the evidence log: %s", error)
        checks = answers_that_count((*seen.checks, analysis.found))
        return replace(seen, analysis=analysis, checks=checks)

    def _judged(self, analysis: Analysis, seen: DeploymentObservation) -> Analysis:
        series, unread = {}, ""
        try:
            analysis = replace(analysis, colours=analysis.colours or self._colours(seen.cluster))
            since = analysis.alone - BASELINE_SECONDS
            for check in self.checks:
                series[check.name] = self.metrics.read(_wanted(check, analysis), since, seen.at)
        except Transient as error:
            unread = str(error)
        said, good = {}, {}
        for check in self.checks:
            asked = Comparison(check.name, check.holds, check.minutes)
            its = series.get(check.name, {})
            said[check.name], good[check.name] = judge(asked, its, analysis, seen.waited, unread)
        return _concluded(replace(analysis, good=good), said)

    def _colours(self, cluster: ClusterObservation | None) -> dict[str, tuple[str, ...]]:
        """The target groups change roles with each deployment, so only their targets tell which is
        green's. Raises ``Transient``."""
        colour_at = {node.address: node.colour for node in cluster.nodes} if cluster else {}
        revisions = {colour_at.get(at): arn for at, arn in self.tasks.revisions().items()}
        led = self.route.leads_to()
        names = {one.group for one in led if Colour.GREEN in map(colour_at.get, one.healthy)}
        groups = {
            Colour.GREEN if group.split("/")[1] in names else Colour.BLUE: group
            for group in self.groups
        }
        if len(groups) != 2 or groups.keys() - revisions.keys():
            raise Transient(
                "blue and green must each have their own target group with registered tasks"
            )
        return {
            colour.value: (group, self.balancer, revisions[colour].rpartition(":")[2])
            for colour, group in groups.items()
        }


def _wanted(check: OwnCheck, analysis: Analysis) -> dict[str, Metric]:
    wanted = {}
    for name in Condition(check.holds).names:
        colour, metric = name.split(".")
        wanted[name] = parse_metric(check.metrics[metric]).of(analysis.colours[colour])
    return wanted


def _concluded(analysis: Analysis, said: dict[str, Answer]) -> Analysis:
    """Combine the checks: one failure fails, and a pass needs all. A pass is recorded once a
    step."""
    percent = analysis.shares[-1].percent
    refused = {name: one for name, one in said.items() if one.ok is False}
    if not refused:
        if analysis.found and given_at(analysis.found, percent):
            return analysis
        if open_ := [name for name, one in said.items() if one.ok is None]:
            waits = (
                f"waiting for metric data with {percent:g}% of traffic on green: {', '.join(open_)}"
            )
            return replace(analysis, waits=waits)
    found = judged(HookResult(METRICS, True, ""), refused or said, percent)
    return replace(analysis, found=found, waits="")
