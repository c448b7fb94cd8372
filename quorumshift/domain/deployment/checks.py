"""A team's own checks by path or function: what they receive, and what their answers mean."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.deployment.progress import (
    Deployment,
    HookResult,
    Progress,
    at_step,
    given_at,
)

LATE_MINUTES = 8
"""How much longer than its ``minutes`` a check may go without a yes: two minutes are not whole, and
a load balancer's metrics come about three minutes late. The last hook waits meanwhile, and the
handover needs forty minutes of its hour."""


# Checks of a team's own: what they are asked, what counts as an answer, and what follows.
#
# They are asked before any user reaches green, and again each time that the traffic has taken a
# step. No answer is never yes.


BETWEEN_STEPS = "AllowTraffic"
"""The stage in which CodeDeploy moves the traffic and asks no hook. The function that polls asks
the checks then, and this is the name of what it found."""
LONGEST_REASON = 300
"""Characters of what a check says; the rest is cut off."""
_SAID = "ownChecks"
"""The key of the evidence that holds what each check said."""


@dataclass(frozen=True, slots=True)
class Answer:
    """What a check said. ``ok``: ``None`` if that was no answer. ``reason``: in words, or what was
    seen instead of an answer."""

    ok: bool | None
    reason: str = ""


def event(service: str, family: str, test_url: str, rollout: Deployment) -> dict[str, Any]:
    """What a function is asked with; ``docs/configuration.md`` describes it for teams."""
    green = green_percent(rollout)
    revision = rollout.revision
    return {
        "service": service,
        "deployment": rollout.id,
        "stage": "production" if green else "test",
        "greenPercent": green,
        "taskDefinition": None if revision is None else f"{family}:{revision}",
        "testUrl": test_url,
    }


def read_answer(text: str) -> Answer:
    """What a function returned: ``{"ok": true, "reason": "…"}``."""
    try:
        said = json.loads(text)
    except ValueError:
        return Answer(None, shortened(f"its answer is not JSON: {text}"))
    ok = said.get("ok") if isinstance(said, dict) else None
    if not isinstance(ok, bool):
        return Answer(None, shortened(f'its answer has no "ok" that is true or false: {text}'))
    return Answer(ok, shortened(str(said.get("reason") or "")))


def read_status(status: int, wanted: int, seen: str) -> Answer:
    """What green answered. ``status``: 0 if it did not. ``wanted``: 0 for any of 200 to 299.
    ``seen``: in words."""
    if not status:
        return Answer(None, shortened(seen))
    ok = status == wanted if wanted else 200 <= status < 300
    return Answer(ok, shortened(seen))


def counted(answer: Answer, seconds: int, *, late: bool) -> Answer:
    """What counts when a check has had its ``seconds``: yes or no. ``late``: they were over when
    the answer came."""
    if answer.ok is None:
        why = f"no answer within {seconds} s, which counts as no: {answer.reason}"
        return Answer(False, why)
    if answer.ok and late:
        return Answer(False, f"yes, but not within {seconds} s")
    return answer if answer.ok or answer.reason else Answer(False, "it gave no reason")


def judged(so_far: HookResult, said: Mapping[str, Answer], green: float) -> HookResult:
    """``so_far``, a yes, after the team's checks were asked too. ``said``: check → what counts.
    ``green``: its share of the users, in percent."""
    place = f" with {green:g} % of the traffic on green" if green else ""
    rows = [{"name": name, "ok": one.ok, "reason": one.reason} for name, one in said.items()]
    evidence = {**so_far.evidence, _SAID: rows, **at_step(green)}
    for name, one in said.items():
        if not one.ok:
            reason = f'your check "{name}" failed{place}: {one.reason}'
            return replace(so_far, passed=False, reason=reason, evidence=evidence)
    reason = f"{so_far.reason} Your own checks passed{place}: {', '.join(said)}."
    return replace(so_far, reason=reason.strip(), evidence=evidence)


def refused_by_own(check: HookResult) -> bool:
    """Whether one of the team's checks made this a no."""
    said = check.evidence.get(_SAID)
    rows = said if isinstance(said, list) and not check.passed else []
    return any(row["ok"] is False for row in rows)


def is_due(rollout: Deployment, checks: Iterable[HookResult]) -> bool:
    """Whether green has a share of the users at which the team's checks have not been asked.

    At 100 percent there is no further step that they could prevent. ``checks``: what is known.
    """
    green = green_percent(rollout)
    running = rollout.progress is Progress.RUNNING
    if not running or rollout.ignores_alarms or not 0 < green < 100:
        return False
    asked = [check for check in checks if check.name == BETWEEN_STEPS]
    return all(check.passed and not given_at(check, green) for check in asked)


def green_percent(rollout: Deployment) -> float:
    """Green's share of the users; 0 if it is not known."""
    return rollout.traffic.green if rollout.traffic else 0.0


def shortened(text: str) -> str:
    """What people read of a text that somebody else wrote: one line, so that it cannot look like
    more of our message. It is made safe where it is shown."""
    text = " ".join(text.split())
    return text if len(text) <= LONGEST_REASON else text[: LONGEST_REASON - 1] + "…"
