"""Builds the input and interprets the responses of custom HTTP and Lambda ``[[checks]]``.

The checks run before any user reaches green, and again after each traffic step. For a team's own
server, they also run once green has all the votes. A missing response never passes.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    HookResult,
    build_step_evidence,
    is_from_step,
)

METRIC_DELAY_MINUTES = 8
"""How much longer than its ``minutes`` a metric check may take to pass. Two minutes are incomplete,
and a load balancer's metrics arrive about three minutes late. The last hook waits meanwhile, and
the handover needs forty minutes of that hook's hour."""
_ALARM_DELAY_SECONDS = 240
"""A load balancer's metrics arrive about three minutes late, and CloudWatch evaluates an alarm once
a minute."""
_MAX_LEADER_WATCH_SECONDS = 1800
"""The most that fits into the last hook's hour, along with the handover."""

BETWEEN_STEPS = "AllowTraffic"
"""The stage in which CodeDeploy shifts the traffic and invokes no hook. The poll runs the checks
then, and records their result under this name."""
AS_LEADER = "LeaderCheck"
"""The name under which the poll records the checks that it runs once green has all the votes."""
CLIENTS = "ClientCheck"
"""The name under which the poll reports that a new voter fails its clients."""
MAX_REASON_LENGTH = 300
_RESULTS_KEY = "ownChecks"
"""The key of the evidence that holds the result of each check."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The response of one check. ``ok``: ``None`` if it gave no valid response. ``reason``: its
    explanation, or what was received instead. ``never_started``: Lambda temporarily rejected the
    call, so a retry can't run the function twice. ``may_be_running``: Lambda may have accepted the
    call, but its response was lost."""

    ok: bool | None
    reason: str = ""
    never_started: bool = False
    may_be_running: bool = False


def build_check_event(
    service: str, family: str, test_url: str, deployment: Deployment
) -> dict[str, Any]:
    """Build the event for a check's function; ``docs/reference/configuration.md`` documents it."""
    green = green_percent(deployment)
    revision = deployment.revision
    return {
        "service": service,
        "deployment": deployment.id,
        "stage": "production" if green else "test",
        "greenPercent": green,
        "taskDefinition": None if revision is None else f"{family}:{revision}",
        "testUrl": test_url,
    }


def parse_function_response(text: str) -> Answer:
    """Parse a function's response: ``{"ok": true, "reason": "…"}``."""
    try:
        response = json.loads(text)
    except ValueError:
        return Answer(None, shorten_reason(f"the response is not valid JSON: {text}"))
    ok = response.get("ok") if isinstance(response, dict) else None
    if not isinstance(ok, bool):
        return Answer(None, shorten_reason(f'the response has no boolean "ok" field: {text}'))
    return Answer(ok, shorten_reason(str(response.get("reason") or "")))


def evaluate_http_status(status: int, expected_status: int, description: str) -> Answer:
    """Turn green's HTTP status into a check result, with ``description`` as its reason.

    A ``status`` of 0 means that there was no response. An ``expected_status`` of 0 accepts any 2xx.
    """
    if not status:
        return Answer(None, shorten_reason(description))
    ok = status == expected_status if expected_status else 200 <= status < 300
    return Answer(ok, shorten_reason(description))


def finalize_answer(answer: Answer, timeout_seconds: int, *, late: bool) -> Answer:
    """Turn a check's last response into a definite pass, or a failure with a reason. ``late`` means
    that the response arrived after the timeout."""
    if answer.ok is None:
        reason = f"no valid response within {timeout_seconds} s ({answer.reason})"
        return Answer(False, reason)
    if answer.ok and late:
        return Answer(False, f"the check returned ok only after its {timeout_seconds} s timeout")
    return answer if answer.ok or answer.reason else Answer(False, "no reason was returned")


def add_check_results(
    hook_result: HookResult, answers: Mapping[str, Answer], green: float
) -> HookResult:
    """Add the custom checks' ``answers`` (by name) to a passed hook result, and fail the result if
    any check failed. ``green`` is green's percentage of the traffic."""
    at_share = f" with {green:g}% of traffic on green" if green else ""
    rows = [
        {"name": name, "ok": answer.ok, "reason": answer.reason} for name, answer in answers.items()
    ]
    evidence = {**hook_result.evidence, _RESULTS_KEY: rows, **build_step_evidence(green)}
    for name, answer in answers.items():
        if not answer.ok:
            reason = f'your check "{name}" failed{at_share}: {answer.reason}'
            return replace(hook_result, passed=False, reason=reason, evidence=evidence)
    reason = f"{hook_result.reason} Your checks passed{at_share}: {', '.join(answers)}."
    return replace(hook_result, reason=reason.strip(), evidence=evidence)


def is_custom_check_failure(check: HookResult) -> bool:
    """Whether this hook result failed because a custom check did."""
    results = check.evidence.get(_RESULTS_KEY)
    rows = results if isinstance(results, list) and not check.passed else []
    return any(row["ok"] is False for row in rows)


def are_checks_due(deployment: Deployment, checks: Iterable[HookResult]) -> bool:
    """Whether the custom checks have yet to run at green's current share of the traffic, given the
    hook results so far (``checks``).

    They don't run after a failure, in a rollback (which ignores alarms), or at 100%, where no step
    is left to prevent.
    """
    green = green_percent(deployment)
    running = deployment.progress is DeploymentStatus.RUNNING
    if not running or deployment.ignores_alarms or not 0 < green < 100:
        return False
    earlier_runs = [check for check in checks if check.name == BETWEEN_STEPS]
    return all(check.passed and not is_from_step(check, green) for check in earlier_runs)


def are_leader_checks_due(
    deployment: Deployment, cluster: ClusterObservation | None, checks: Iterable[HookResult]
) -> bool:
    """Whether the custom checks have yet to run with a green leader. They wait for the last old
    voter to leave, because they aren't retried, and a request may fail while the votes move."""
    running = deployment.progress is DeploymentStatus.RUNNING
    if not running or deployment.ignores_alarms or not (cluster and find_green_leader(cluster)):
        return False
    has_moved = all(node.colour is Colour.GREEN for node in cluster.voters)
    return has_moved and all(check.name != AS_LEADER for check in checks)


def find_green_leader(cluster: ClusterObservation) -> Node | None:
    """Return the green voter that leads a confirmed cluster, if there is one."""
    if cluster.membership_unknown:
        return None
    leaders = (
        node
        for node in cluster.voters
        if node.colour is Colour.GREEN and node.report and node.report.leader == node.raft_id
    )
    return next(leaders, None)


def compute_leader_watch_seconds(period_seconds: int, periods: int, minutes_after: int) -> int:
    """Return how long the finished handover must keep blue running, so that an alarm can fire for
    what green does as the leader. ``minutes_after`` is how long the engine keeps blue anyway."""
    needed = (periods + 1) * period_seconds + _ALARM_DELAY_SECONDS  # the first period is partial
    return max(0, min(needed - 60 * minutes_after, _MAX_LEADER_WATCH_SECONDS))


def green_percent(deployment: Deployment) -> float:
    """Return green's share of the traffic; 0 if it is unknown."""
    return deployment.traffic.green if deployment.traffic else 0.0


def shorten_reason(text: str) -> str:
    """Reduce external text to one short line, so that it can't pose as part of our message.
    Escaping is left to the code that displays it."""
    text = " ".join(text.split())
    return text if len(text) <= MAX_REASON_LENGTH else text[: MAX_REASON_LENGTH - 1] + "…"
