"""The stages of ECS's own deployments, and how they shift traffic.

Amazon ECS Developer Guide, "Amazon ECS blue/green service deployments workflow".

The *bake* here is ECS's bake time, in which blue keeps running after the last hook. It's unrelated
to the guard's bake.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.deployment.approval import HOOK_MINUTES
from quorumshift.domain.deployment.progress import (
    DeploymentStage,
    StageStatus,
    TrafficStep,
    build_all_at_once_steps,
    build_canary_steps,
    build_linear_steps,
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
_FINAL_STAGES = (BAKE_TIME, CLEAN_UP)
_STAGE_NAMES = {
    "PRE_SCALE_UP": "BeforeInstall",
    "SCALE_UP": "Install",
    "POST_SCALE_UP": "AfterInstall",
    TEST_SHIFT: "AllowTestTraffic",
    "POST_TEST_TRAFFIC_SHIFT": "AfterAllowTestTraffic",
    "PRE_PRODUCTION_TRAFFIC_SHIFT": "BeforeAllowTraffic",
    SHIFT: "AllowTraffic",
    "POST_PRODUCTION_TRAFFIC_SHIFT": "AfterAllowTraffic",
}
"""Maps ECS's stages, in order, to the CodeDeploy names that we use for both engines."""
STAGES = tuple(_STAGE_NAMES.values())
"""The stages of a deployment with any engine, in order."""
VOTE_RETURN_STAGES = (RECONCILE, TEST_SHIFT)
"""The stages at which votes may have to return to blue before tasks stop.

In a rollback ECS would also invoke hooks of ``PRODUCTION_TRAFFIC_SHIFT``. There are none: while
Lambda is down they would keep the users on green.
"""
MAX_HOOK_MINUTES = 1440
"""The longest that ECS waits for a hook."""


@dataclass(frozen=True, slots=True)
class HookStages:
    """The stages at which ECS invokes one of our hooks, and its timeout in minutes."""

    hook: str
    stages: tuple[str, ...]
    minutes: int


def list_hook_stages(last_minutes: int = MAX_HOOK_MINUTES) -> tuple[HookStages, ...]:
    """Return the ECS stages and the timeout of every hook. The last hook, whose timeout is
    ``last_minutes``, watches green and is also invoked before tasks stop in a rollback."""
    *check_hooks, last_hook = HOOKS
    return (
        *(HookStages(hook, (stage_of_hook(hook),), HOOK_MINUTES) for hook in check_hooks),
        HookStages(last_hook, (stage_of_hook(last_hook), *VOTE_RETURN_STAGES), last_minutes),
    )


def stage_of_hook(hook: str) -> str:
    """Return the ECS stage at which this hook is invoked."""
    return next(stage for stage, name in _STAGE_NAMES.items() if name == hook)


def infer_stage_statuses(stage: str) -> tuple[DeploymentStage, ...]:
    """Infer the status of every stage from ECS's current ``stage``, which is empty before the
    deployment begins. An unrecognized stage is returned on its own, as running."""
    if stage and stage not in (*_STAGE_NAMES, *_FINAL_STAGES, RECONCILE):
        return (DeploymentStage(stage, StageStatus.RUNNING),)
    all_done = stage in _FINAL_STAGES
    is_earlier = stage in _STAGE_NAMES
    stages = []
    for ecs_stage, name in _STAGE_NAMES.items():
        if ecs_stage == stage:
            is_earlier = False
            stages.append(DeploymentStage(name, StageStatus.RUNNING))
        else:
            is_done = all_done or is_earlier
            stages.append(
                DeploymentStage(name, StageStatus.DONE if is_done else StageStatus.PENDING)
            )
    return tuple(stages)


BLUE_GREEN, LINEAR, CANARY = "BLUE_GREEN", "LINEAR", "CANARY"
"""The names of the strategies in ECS's API."""
_STRATEGY_NAME = re.compile(r"(linear|canary):([1-9][0-9]{0,2})%/([0-9]{1,4})m")
_CODEDEPLOY_NAME = re.compile(
    r"CodeDeployDefault\.ECS(?:(AllAtOnce)|(Linear)(\d+)PercentEvery(\d+)Minutes|"
    r"(Canary)(\d+)Percent(\d+)Minutes)"
)
_LIKE_STEPS = re.compile(r"(?ai)(linear|canary)\D*(\d+)\D+?(?:(\d+)[-_]?m|minute)")
_LIKE_AT_ONCE = re.compile(r"(?i)all.?at.?once|blue.?green")
_MIN_STEP_PERCENT = {LINEAR: 3, CANARY: 1}
_MAX_STEP_MINUTES = 1440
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
            return build_linear_steps(self.percent, self.minutes)
        return (
            build_canary_steps(self.percent, self.minutes)
            if self.kind == CANARY
            else build_all_at_once_steps()
        )

    @property
    def total_minutes(self) -> int:
        """How long it takes until green has all users."""
        return self.steps[-1].minute

    def build_configuration(self, bake_minutes: int = 0) -> dict[str, Any]:
        """Build the strategy's part of a service's ``deploymentConfiguration`` (Amazon ECS API
        Reference, DeploymentConfiguration).

        ``bake_minutes`` is how long blue keeps running after the last hook has passed. By then,
        that hook has already watched green for the configured time, and the votes have moved.
        """
        configuration: dict[str, Any] = {"strategy": self.kind, "bakeTimeInMinutes": bake_minutes}
        share = float(self.percent)
        pause = self.minutes
        if self.kind == LINEAR:
            configuration["linearConfiguration"] = {
                "stepPercent": share,
                "stepBakeTimeInMinutes": pause,
            }
        if self.kind == CANARY:
            configuration["canaryConfiguration"] = {
                "canaryPercent": share,
                "canaryBakeTimeInMinutes": pause,
            }
        return configuration


def get_shift_minutes(config: str) -> int:
    """Return how long the named strategy takes to shift all traffic, or 0 if the name can't be
    parsed, as with a custom CodeDeploy configuration."""
    try:
        return parse_strategy(config).total_minutes
    except ValueError:
        return 0


def identify_strategy(configuration: Mapping[str, Any]) -> tuple[str, float]:
    """Return the strategy name for a service's ``deploymentConfiguration``, and the original
    percentage if the name had to round it (otherwise 0). A rolling service's name is empty.

    The defaults are from the Amazon ECS API Reference, LinearConfiguration and CanaryConfiguration.
    """
    kind = str(configuration.get("strategy"))
    # Only the linear and canary strategies have steps.
    if kind not in _MIN_STEP_PERCENT:
        return "blue-green" if kind == BLUE_GREEN else "", 0
    options = configuration.get(f"{kind.lower()}Configuration") or {}
    prefix, percent, minutes = ("step", 10, 6) if kind == LINEAR else ("canary", 5, 10)
    percent = options.get(f"{prefix}Percent", percent)
    name = _format_nearest_strategy(
        kind, int(percent), options.get(f"{prefix}BakeTimeInMinutes", minutes)
    )
    return name, percent if percent % 1 else 0


def describe_bake_risk(minutes: int) -> str:
    return (
        f"The blue tasks keep running for {minutes} min after the handover (bake_minutes). A "
        "rollback during that time has to move the votes back to blue, which is slower and depends "
        "on Lambda being available."
    )


def parse_strategy(text: str) -> Strategy:
    """Parse one of our strategy names, or the name of a predefined CodeDeploy configuration. Raises
    ``ValueError`` with a suggestion if ECS doesn't support the strategy."""
    predefined = _CODEDEPLOY_NAME.fullmatch(text)
    if text == "blue-green" or (predefined and predefined[1]):  # group 1 is AllAtOnce
        return Strategy(BLUE_GREEN, percent=100, minutes=0)
    if predefined:
        kind, percent, minutes = (part for part in predefined.groups() if part)
    elif match := _STRATEGY_NAME.fullmatch(text):
        kind, percent, minutes = match.groups()
    else:
        raise ValueError(f"ECS does not support this strategy; {_suggest_strategy(text)}")
    kind = kind.upper()
    suggestion = _format_nearest_strategy(kind, int(percent), int(minutes))
    nearest = f"the closest supported value is {suggestion}"
    if not _MIN_STEP_PERCENT[kind] <= int(percent) <= 100:
        raise ValueError(
            f"each step must shift {_MIN_STEP_PERCENT[kind]}% to 100% of traffic, not {percent}%; "
            f"{nearest}"
        )
    if int(minutes) > _MAX_STEP_MINUTES:
        raise ValueError(
            f"each step can last at most {_MAX_STEP_MINUTES:,} minutes, not {int(minutes):,}; "
            f"{nearest}"
        )
    return Strategy(kind, int(percent), int(minutes))


def _suggest_strategy(name: str) -> str:
    """Suggest a supported strategy that resembles an unrecognized name. It's only a suggestion,
    because a custom CodeDeploy configuration may not do what its name says."""
    if match := _LIKE_STEPS.search(name):
        kind, percent, minutes = match.groups()
        nearest = _format_nearest_strategy(kind.upper(), int(percent), int(minutes or 1))
    elif _LIKE_AT_ONCE.search(name):
        nearest = "blue-green"
    else:
        return (
            f"{_EXAMPLES}. To convert a custom CodeDeploy configuration, look up its type, "
            "percentage and interval with `aws deploy get-deployment-config`"
        )
    return f"based on the name, the closest supported value is {nearest}"


def _format_nearest_strategy(kind: str, percent: int, minutes: int) -> str:
    """Format a strategy name, clamping the percentage and the minutes to ECS's limits."""
    percent = min(max(percent, _MIN_STEP_PERCENT[kind]), 100)
    return f"{kind.lower()}:{percent}%/{min(minutes, _MAX_STEP_MINUTES)}m"
