"""A team's own checks by path or function: what they receive, and what their responses mean.

They run before any user reaches green, and again after each traffic step. A missing response never
passes.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    HookResult,
    at_step,
    given_at,
)

LATE_MINUTES = 8
"""How much longer than its ``minutes`` a metric check may take to pass. Two minutes are incomplete,
and a load balancer's metrics arrive about three minutes late. The last hook waits meanwhile, and
the handover needs forty minutes of that hook's hour."""


BETWEEN_STEPS = "AllowTraffic"
"""The stage in which CodeDeploy shifts the traffic and invokes no hook. The poll runs the checks
then, and records their result under this name."""
LONGEST_REASON = 300
"""The length at which a check's reason is truncated."""
_SAID = "ownChecks"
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


def event(service: str, family: str, test_url: str, deployment: Deployment) -> dict[str, Any]:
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


def read_answer(text: str) -> Answer:
    """Parse a function's response: ``{"ok": true, "reason": "…"}``."""
    try:
        said = json.loads(text)
    except ValueError:
        return Answer(None, shortened(f"the response is not valid JSON: {text}"))
    ok = said.get("ok") if isinstance(said, dict) else None
    if not isinstance(ok, bool):
        return Answer(None, shortened(f'the response has no boolean "ok" field: {text}'))
    return Answer(ok, shortened(str(said.get("reason") or "")))


def read_status(status: int, wanted: int, seen: str) -> Answer:
    """Judge green's HTTP response. ``status``: 0 if there was none. ``wanted``: 0 accepts 200 to
    299. ``seen``: the response in words."""
    if not status:
        return Answer(None, shortened(seen))
    ok = status == wanted if wanted else 200 <= status < 300
    return Answer(ok, shortened(seen))


def counted(answer: Answer, seconds: int, *, late: bool) -> Answer:
    """Turn the last response into a pass or a failure once the check's ``seconds`` are over.
    ``late``: the response came after that."""
    if answer.ok is None:
        why = f"no valid response within {seconds} s ({answer.reason})"
        return Answer(False, why)
    if answer.ok and late:
        return Answer(False, f"the check returned ok only after its {seconds} s timeout")
    return answer if answer.ok or answer.reason else Answer(False, "no reason was returned")


def judged(so_far: HookResult, said: Mapping[str, Answer], green: float) -> HookResult:
    """Add the results of the team's checks to ``so_far``, a passed hook result. ``said``: name →
    result. ``green``: its share of the traffic, in percent."""
    place = f" with {green:g}% of traffic on green" if green else ""
    rows = [{"name": name, "ok": one.ok, "reason": one.reason} for name, one in said.items()]
    evidence = {**so_far.evidence, _SAID: rows, **at_step(green)}
    for name, one in said.items():
        if not one.ok:
            reason = f'your check "{name}" failed{place}: {one.reason}'
            return replace(so_far, passed=False, reason=reason, evidence=evidence)
    reason = f"{so_far.reason} Your checks passed{place}: {', '.join(said)}."
    return replace(so_far, reason=reason.strip(), evidence=evidence)


def refused_by_own(check: HookResult) -> bool:
    """Whether this result failed because one of the team's checks did."""
    said = check.evidence.get(_SAID)
    rows = said if isinstance(said, list) and not check.passed else []
    return any(row["ok"] is False for row in rows)


def is_due(deployment: Deployment, checks: Iterable[HookResult]) -> bool:
    """Whether the team's checks have yet to run at green's current share of the traffic. They do
    not run at 100 percent, where no step is left to prevent. ``checks``: the results so far."""
    green = green_percent(deployment)
    running = deployment.progress is DeploymentStatus.RUNNING
    if not running or deployment.ignores_alarms or not 0 < green < 100:
        return False
    asked = [check for check in checks if check.name == BETWEEN_STEPS]
    return all(check.passed and not given_at(check, green) for check in asked)


def green_percent(deployment: Deployment) -> float:
    """Return green's share of the traffic; 0 if it is unknown."""
    return deployment.traffic.green if deployment.traffic else 0.0


def shortened(text: str) -> str:
    """Reduce foreign text to one short line, so that it cannot pose as part of our message. It is
    escaped where it is shown."""
    text = " ".join(text.split())
    return text if len(text) <= LONGEST_REASON else text[: LONGEST_REASON - 1] + "…"
