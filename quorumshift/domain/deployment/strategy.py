"""The stages of ECS's own deployments, and how they shift traffic.

Amazon ECS Developer Guide, "Amazon ECS blue/green service deployments workflow".
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.approval import HOOK_MINUTES
from quorumshift.domain.deployment.progress import (
    DeploymentStage,
    StageStatus,
    TrafficStep,
    at_once,
    canary,
    linear,
)
from quorumshift.names import HOOKS

RECONCILE = "RECONCILE_SERVICE"
"""The stage that decides which old tasks stay if a deployment starts during another one."""
TEST_SHIFT = "TEST_TRAFFIC_SHIFT"
"""The stage whose hooks ECS invokes in a deployment, and again in its rollback."""
CLEAN_UP = "CLEAN_UP"
"""The stage in which blue stops. From then on ECS refuses to stop the deployment."""
SHIFT = "PRODUCTION_TRAFFIC_SHIFT"
"""The stage in which production traffic shifts, in one step or in several."""
BAKE_TIME = "BAKE_TIME"
"""The stage in which green serves all traffic, and blue still runs."""
_OVER = (BAKE_TIME, CLEAN_UP)
_NAMES = {
    "PRE_SCALE_UP": "BeforeInstall",
    "SCALE_UP": "Install",
    "POST_SCALE_UP": "AfterInstall",
    TEST_SHIFT: "AllowTestTraffic",
    "POST_TEST_TRAFFIC_SHIFT": "AfterAllowTestTraffic",
    "PRE_PRODUCTION_TRAFFIC_SHIFT": "BeforeAllowTraffic",
    SHIFT: "AllowTraffic",
    "POST_PRODUCTION_TRAFFIC_SHIFT": "AfterAllowTraffic",
}
"""ECS's stage → ours, in their order."""
STAGES = tuple(_NAMES.values())
"""The stages of a deployment with any engine, in order."""
VOTE_RETURN_STAGES = (RECONCILE, TEST_SHIFT)
"""The stages at which votes may have to return to blue before tasks stop.

In a rollback ECS would also invoke hooks of ``PRODUCTION_TRAFFIC_SHIFT``. There are none: while
Lambda is down they would keep the users on green.
"""
DAY_MINUTES = 1440
"""The longest that ECS waits for a hook."""


@dataclass(frozen=True, slots=True)
class StagesOfHook:
    """The stages at which ECS invokes one of our hooks, and its timeout in minutes."""

    hook: str
    stages: tuple[str, ...]
    minutes: int


def stages_of_hooks(last_minutes: int = DAY_MINUTES) -> tuple[StagesOfHook, ...]:
    """Return the stages of every hook. The last hook watches green for the configured time, and is
    also invoked before tasks stop in a rollback."""
    *checks, last = HOOKS
    return (
        *(StagesOfHook(hook, (stage_of_hook(hook),), HOOK_MINUTES) for hook in checks),
        StagesOfHook(last, (stage_of_hook(last), *VOTE_RETURN_STAGES), last_minutes),
    )


def stage_of_hook(hook: str) -> str:
    """The stage at which ECS calls a hook of ours."""
    return next(stage for stage, name in _NAMES.items() if name == hook)


def stages_at(stage: str) -> tuple[DeploymentStage, ...]:
    """The status of each stage when ECS is at ``stage``; empty: it has not begun. A stage that we
    do not know stands alone."""
    if stage and stage not in (*_NAMES, *_OVER, RECONCILE):
        return (DeploymentStage(stage, StageStatus.RUNNING),)
    done = stage in _OVER
    before = stage in _NAMES
    found = []
    for each, name in _NAMES.items():
        if each == stage:
            before = False
            found.append(DeploymentStage(name, StageStatus.RUNNING))
        else:
            over = done or before
            found.append(DeploymentStage(name, StageStatus.DONE if over else StageStatus.PENDING))
    return tuple(found)


BLUE_GREEN, LINEAR, CANARY = "BLUE_GREEN", "LINEAR", "CANARY"
"""The names of the strategies in ECS's API."""
_NAMED = re.compile(r"(linear|canary):([1-9][0-9]{0,2})%/([0-9]{1,4})m")
_OF_CODEDEPLOY = re.compile(
    r"CodeDeployDefault\.ECS(?:(AllAtOnce)|(Linear)(\d+)PercentEvery(\d+)Minutes|"
    r"(Canary)(\d+)Percent(\d+)Minutes)"
)
_LIKE_STEPS = re.compile(r"(?ai)(linear|canary)\D*(\d+)\D+?(?:(\d+)[-_]?m|minute)")
_LIKE_AT_ONCE = re.compile(r"(?i)all.?at.?once|blue.?green")
_LEAST_PERCENT = {LINEAR: 3, CANARY: 1}
_MOST_MINUTES = 1440
_EXAMPLES = "use a value such as blue-green, linear:10%/1m or canary:10%/5m"


@dataclass(frozen=True, slots=True)
class Strategy:
    """How ECS shifts the traffic.

    ``blue-green`` shifts all of it at once, ``linear:10%/1m`` 10 % more every minute, and
    ``canary:10%/5m`` 10 % at once and the rest after 5 minutes. The names of CodeDeploy's
    predefined configurations mean the same, so that a service can change its engine and keep its
    requests.

    ``kind``: as ECS's API names it.
    ``percent``: green's share after the first step; with ``LINEAR``, added at each step.
    ``minutes``: the time between two steps.
    """

    kind: str
    percent: int
    minutes: int

    @property
    def steps(self) -> tuple[TrafficStep, ...]:
        """The steps of the traffic shift."""
        if self.kind == LINEAR:
            return linear(self.percent, self.minutes)
        return canary(self.percent, self.minutes) if self.kind == CANARY else at_once()

    @property
    def minutes_in_all(self) -> int:
        """How long it takes until green has all users."""
        return self.steps[-1].minute

    def settings(self, bake_minutes: int = 0) -> dict[str, Any]:
        """The strategy's part of a service's ``deploymentConfiguration`` (Amazon ECS API Reference,
        DeploymentConfiguration).

        ``bake_minutes``: how long blue stays after the last hook has confirmed. That hook has
        watched green for as long as the configuration says, and the votes moved after that.
        """
        found: dict[str, Any] = {"strategy": self.kind, "bakeTimeInMinutes": bake_minutes}
        share, pause = float(self.percent), self.minutes
        if self.kind == LINEAR:
            found["linearConfiguration"] = {"stepPercent": share, "stepBakeTimeInMinutes": pause}
        if self.kind == CANARY:
            found["canaryConfiguration"] = {
                "canaryPercent": share,
                "canaryBakeTimeInMinutes": pause,
            }
        return found


def minutes_in_all(config: str) -> int:
    """How long it takes until green has all users; 0 for a configuration that only CodeDeploy
    knows."""
    try:
        return parse_strategy(config).minutes_in_all
    except ValueError:
        return 0


def strategy_of(has: Mapping[str, Any]) -> tuple[str, float]:
    """The name of the strategy in a service's ``deploymentConfiguration``, or empty if it is
    rolling; and its percentage if that had to be rounded, or else 0. The defaults are those of
    the Amazon ECS API Reference, LinearConfiguration and CanaryConfiguration."""
    kind = str(has.get("strategy"))
    if kind not in _LEAST_PERCENT:
        return "blue-green" if kind == BLUE_GREEN else "", 0
    given = has.get(f"{kind.lower()}Configuration") or {}
    word, percent, minutes = ("step", 10, 6) if kind == LINEAR else ("canary", 5, 10)
    percent = given.get(f"{word}Percent", percent)
    name = _nearest(kind, int(percent), given.get(f"{word}BakeTimeInMinutes", minutes))
    return name, percent if percent % 1 else 0


def risk_of_baking(minutes: int) -> str:
    """Return the warning about ECS's bake time."""
    return (
        f"The blue tasks keep running for {minutes} min after the handover (bake_minutes). A "
        "rollback during that time has to move the votes back to blue, which is slower and depends "
        "on Lambda being available."
    )


def parse_strategy(text: str) -> Strategy:
    """The strategy with this name. Raises ``ValueError`` that says what to write."""
    named = _OF_CODEDEPLOY.fullmatch(text)
    if text == "blue-green" or (named and named[1]):
        return Strategy(BLUE_GREEN, 100, 0)
    if named:
        kind, percent, minutes = (part for part in named.groups() if part)
    elif own := _NAMED.fullmatch(text):
        kind, percent, minutes = own.groups()
    else:
        raise ValueError(f"ECS does not support this strategy; {_advice(text)}")
    kind = kind.upper()
    nearest = f"the closest supported value is {_nearest(kind, int(percent), int(minutes))}"
    if not _LEAST_PERCENT[kind] <= int(percent) <= 100:
        raise ValueError(
            f"each step must shift {_LEAST_PERCENT[kind]}% to 100% of traffic, not {percent}%; "
            f"{nearest}"
        )
    if int(minutes) > _MOST_MINUTES:
        raise ValueError(
            f"each step can last at most {_MOST_MINUTES:,} minutes, not {int(minutes):,}; {nearest}"
        )
    return Strategy(kind, int(percent), int(minutes))


def _advice(name: str) -> str:
    """Suggest a strategy in place of a CodeDeploy configuration. A custom one need not do what its
    name says, so it is never translated."""
    if found := _LIKE_STEPS.search(name):
        nearest = _nearest(found[1].upper(), int(found[2]), int(found[3] or 1))
    elif _LIKE_AT_ONCE.search(name):
        nearest = "blue-green"
    else:
        return (
            f"{_EXAMPLES}. To convert a custom CodeDeploy configuration, look up its type, "
            "percentage and interval with `aws deploy get-deployment-config`"
        )
    return f"based on the name, the closest supported value is {nearest}"


def _nearest(kind: str, percent: int, minutes: int) -> str:
    percent = min(max(percent, _LEAST_PERCENT[kind]), 100)
    return f"{kind.lower()}:{percent}%/{min(minutes, _MOST_MINUTES)}m"
