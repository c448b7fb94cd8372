"""The stages of a deployment that ECS itself makes, in the names that hooks and people use.

Amazon ECS Developer Guide, "Amazon ECS blue/green service deployments workflow".
"""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.rollout.approval import HOOK_MINUTES
from quorumshift.domain.rollout.rollout import RolloutStage, StageStatus
from quorumshift.names import HOOKS

RECONCILE = "RECONCILE_SERVICE"
"""Only when a deployment begins during another one: which of the old tasks stay?"""
TEST_SHIFT = "TEST_TRAFFIC_SHIFT"
"""ECS asks its hooks on the way forward, and once more in a rollback."""
CLEAN_UP = "CLEAN_UP"
"""Blue ends. From then on ECS refuses to stop the deployment."""
SHIFT = "PRODUCTION_TRAFFIC_SHIFT"
"""The users' traffic moves, in one step or in several."""
BAKE_TIME = "BAKE_TIME"
"""Green serves all users, and blue still runs."""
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
"""The stages of every deployment, whoever makes it, in their order."""
GUARDED = (RECONCILE, TEST_SHIFT)
"""Where votes may have to go back to blue before tasks end.

In a rollback ECS would also ask hooks of ``PRODUCTION_TRAFFIC_SHIFT``. There are none: while Lambda
is down they would keep the users on green.
"""
DAY_MINUTES = 1440
"""The longest that ECS waits for a hook."""


@dataclass(frozen=True, slots=True)
class StagesOfHook:
    """When ECS asks one hook of ours, and how many minutes it waits for the answer."""

    hook: str
    stages: tuple[str, ...]
    minutes: int


def stages_of_hooks(last_minutes: int = DAY_MINUTES) -> tuple[StagesOfHook, ...]:
    """All of them. The last one watches green for as long as its settings say, and is also asked
    before tasks end in a rollback."""
    *checks, last = HOOKS
    return (
        *(StagesOfHook(hook, (stage_of_hook(hook),), HOOK_MINUTES) for hook in checks),
        StagesOfHook(last, (stage_of_hook(last), *GUARDED), last_minutes),
    )


def stage_of_hook(hook: str) -> str:
    """The stage at which ECS calls a hook of ours."""
    return next(stage for stage, name in _NAMES.items() if name == hook)


def stages_at(stage: str) -> tuple[RolloutStage, ...]:
    """How far each stage has got when ECS is at ``stage``; empty: it has not begun. A stage that we
    do not know stands alone."""
    if stage and stage not in (*_NAMES, *_OVER, RECONCILE):
        return (RolloutStage(stage, StageStatus.RUNNING),)
    done = stage in _OVER
    before = stage in _NAMES
    found = []
    for each, name in _NAMES.items():
        if each == stage:
            before = False
            found.append(RolloutStage(name, StageStatus.RUNNING))
        else:
            over = done or before
            found.append(RolloutStage(name, StageStatus.DONE if over else StageStatus.PENDING))
    return tuple(found)
