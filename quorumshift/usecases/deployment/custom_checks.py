"""Runs the user's custom ``[[checks]]``: HTTP paths, Lambda functions and metrics."""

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
    evaluate_metric_check,
    has_passed,
    is_analysed,
    parse_metric,
    record_traffic_share,
)
from quorumshift.domain.deployment.checks import (
    Answer,
    add_check_results,
    build_check_event,
    evaluate_http_status,
    finalize_answer,
    green_percent,
)
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    HookResult,
    is_from_step,
    select_effective_results,
)
from quorumshift.domain.errors import Transient
from quorumshift.logs import logger
from quorumshift.ports.deployments import Evidence
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.ports.traffic import CheckFunctions, MetricReader, Probe, ProductionRoute

_PAUSE_SECONDS = 1.0
"""Seconds between two attempts."""


@dataclass(frozen=True, slots=True)
class CustomCheckRunner:
    """Runs the user's HTTP and Lambda checks in order.

    ``family`` is the service's task definition family, and ``test_url`` is the test listener's URL.
    """

    checks: tuple[OwnCheck, ...]
    service: str
    family: str
    test_url: str
    functions: CheckFunctions
    probe: Probe
    clock: Clock

    def run_checks(self, deployment: Deployment, hook_result: HookResult) -> HookResult:
        """Run the custom checks until one fails, and add their results to ``hook_result``. Never
        raises.

        A deployment that ignores the alarms is a rollback, which no broken check may block.
        """
        if deployment.ignores_alarms:
            return hook_result
        payload = build_check_event(self.service, self.family, self.test_url, deployment)
        answers: dict[str, Answer] = {}
        for check in self.checks:
            answers[check.name] = self._run_with_retries(check, payload)
            if not answers[check.name].ok:
                break
        return add_check_results(hook_result, answers, green_percent(deployment))

    def _run_with_retries(self, check: OwnCheck, payload: Mapping[str, Any]) -> Answer:
        """Run one check, retrying until it passes, fails or times out.

        ``ok`` is ``None`` while the check has no verdict. That, or a pass that arrives after the
        deadline, counts as a failure.
        """
        deadline = self.clock.now() + check.seconds
        while True:
            answer = self._run_once(check, payload, deadline - self.clock.now())
            now = self.clock.now()
            if answer.ok is not None or now + _PAUSE_SECONDS >= deadline:
                return finalize_answer(answer, check.seconds, late=now > deadline)
            self.clock.sleep(_PAUSE_SECONDS)

    def _run_once(self, check: OwnCheck, payload: Mapping[str, Any], seconds: float) -> Answer:
        """Invoke the check's Lambda function, or request its path from the test listener."""
        if check.function:
            return self.functions.ask(check.function, payload, seconds)
        response = self.probe.status(self.test_url.rstrip("/") + check.path, seconds)
        return evaluate_http_status(response.code, check.status, response.text)


def votes_may_move(deployment: Deployment, evidence: Evidence) -> bool:
    """Return whether the metric checks have passed or don't apply, so the handover may start.

    Raises ``Transient``.
    """
    return not is_analysed(deployment) or has_passed(evidence.read(deployment.id))


@dataclass(frozen=True, slots=True)
class MetricAnalyzer:
    """Evaluates the user's metric checks, which compare green with blue.

    ``balancer`` and ``groups`` are the CloudWatch dimension values of the load balancer and both
    target groups. A group's value is ``targetgroup/NAME/ID``.
    """

    checks: tuple[OwnCheck, ...]
    balancer: str
    groups: tuple[str, ...]
    metrics: MetricReader
    route: ProductionRoute
    tasks: TaskDiscovery
    evidence: Evidence

    def analyze(self, observation: DeploymentObservation) -> DeploymentObservation:
        """Evaluate the metric checks, and return the observation with the updated analysis.

        A new result is also written to the evidence log. If AWS doesn't respond, that counts as
        missing data. ``analysis.shares`` are the traffic steps so far.
        """
        is_running = observation.deployment.progress is DeploymentStatus.RUNNING
        if not is_running or not is_analysed(observation.deployment):
            return observation
        if has_passed(observation.checks):  # the votes may be moving
            return replace(observation, analysis=None)
        analysis = record_traffic_share(
            observation.analysis or Analysis(blue_only_at=observation.at),
            observation.deployment,
            observation.at,
            observation.waited,
        )
        if analysis.shares and not analysis.is_over:
            analysis = self._evaluate_checks(analysis, observation)
        if analysis.result is None or analysis.result in observation.checks:
            return replace(observation, analysis=analysis)
        try:
            self.evidence.write(observation.deployment.id, analysis.result)
        except Transient as error:  # the next poll tries again
            logger.warning("Could not write to the evidence log: %s", error)
        checks = select_effective_results((*observation.checks, analysis.result))
        return replace(observation, analysis=analysis, checks=checks)

    def _evaluate_checks(self, analysis: Analysis, observation: DeploymentObservation) -> Analysis:
        """Read each check's metrics from CloudWatch, evaluate its condition, and update the
        analysis.

        ``check.holds`` is the condition. Metrics are read from before blue last had all the traffic
        (``blue_only_at``), to include a baseline. A failed read counts as missing data.
        """
        series = {}
        read_error = ""
        try:
            analysis = replace(
                analysis,
                colours=analysis.colours or self._find_dimensions_by_colour(observation.cluster),
            )
            since = analysis.blue_only_at - BASELINE_SECONDS
            for check in self.checks:
                series[check.name] = self.metrics.read(
                    _resolve_metrics(check, analysis), since, observation.at
                )
        except Transient as error:
            read_error = str(error)
        answers, last_good = {}, {}
        for check in self.checks:
            comparison = Comparison(check.name, check.holds, check.minutes)
            check_series = series.get(check.name, {})
            answers[check.name], last_good[check.name] = evaluate_metric_check(
                comparison, check_series, analysis, observation.waited, read_error
            )
        return _combine_answers(replace(analysis, passing_runs=last_good), answers)

    def _find_dimensions_by_colour(
        self, cluster: ClusterObservation | None
    ) -> dict[str, tuple[str, ...]]:
        """Map blue and green to their metric dimensions: target group, load balancer and revision
        number.

        The target groups swap roles with each deployment, so green's is identified by its targets.
        Raises ``Transient``.
        """
        colour_by_address = {node.address: node.colour for node in cluster.nodes} if cluster else {}
        revisions = {
            colour_by_address.get(address): arn for address, arn in self.tasks.revisions().items()
        }
        routes = self.route.read_target_groups()
        green_groups = {
            route.group
            for route in routes
            if Colour.GREEN in map(colour_by_address.get, route.healthy)
        }
        groups = {
            Colour.GREEN if group.split("/")[1] in green_groups else Colour.BLUE: group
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


def _resolve_metrics(check: OwnCheck, analysis: Analysis) -> dict[str, Metric]:
    """Map each name in the check's condition, such as ``green.errors``, to its CloudWatch
    metric."""
    metrics = {}
    for name in Condition(check.holds).names:
        colour, metric = name.split(".")
        metrics[name] = parse_metric(check.metrics[metric]).fill_placeholders(
            analysis.colours[colour]
        )
    return metrics


def _combine_answers(analysis: Analysis, answers: dict[str, Answer]) -> Analysis:
    """Return the analysis with the combined result of the metric checks at this traffic step.

    It fails if any check failed, waits if any lacks data, and passes otherwise. A pass is recorded
    only once per step.
    """
    percent = analysis.shares[-1].percent
    failed = {name: answer for name, answer in answers.items() if answer.ok is False}
    if not failed:
        if analysis.result and is_from_step(analysis.result, percent):
            return analysis
        if pending := [name for name, answer in answers.items() if answer.ok is None]:
            names = ", ".join(pending)
            message = f"waiting for metric data with {percent:g}% of traffic on green: {names}"
            return replace(analysis, waits=message)
    result = add_check_results(
        HookResult(METRICS, passed=True, reason=""), failed or answers, percent
    )
    return replace(analysis, result=result, waits="")
