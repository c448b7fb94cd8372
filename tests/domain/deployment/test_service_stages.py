"""ECS's stages, in the names that people know."""

from __future__ import annotations

import pytest

from awsstage.ecs.deployment_configuration import HOOK_STAGES
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.deployment.strategy import GUARDED, stage_of_hook, stages_at
from quorumshift.names import HOOKS

ALL = (
    *("BeforeInstall", "Install", "AfterInstall", "AllowTestTraffic", "AfterAllowTestTraffic"),
    *("BeforeAllowTraffic", "AllowTraffic", "AfterAllowTraffic"),
)


def test_every_hook_has_a_stage_at_which_ecs_asks() -> None:
    asked = [stage_of_hook(hook) for hook in HOOKS]
    assert len({*asked, *GUARDED}) == len(HOOKS) + len(GUARDED)
    assert {*asked, *GUARDED} <= {*HOOK_STAGES}


@pytest.mark.parametrize(
    ("stage", "done", "running"),
    [
        ("", 0, None),
        ("RECONCILE_SERVICE", 0, None),
        ("PRE_SCALE_UP", 0, "BeforeInstall"),
        ("SCALE_UP", 1, "Install"),
        ("POST_TEST_TRAFFIC_SHIFT", 4, "AfterAllowTestTraffic"),
        ("PRODUCTION_TRAFFIC_SHIFT", 6, "AllowTraffic"),
        ("POST_PRODUCTION_TRAFFIC_SHIFT", 7, "AfterAllowTraffic"),
        ("BAKE_TIME", 8, None),
        ("CLEAN_UP", 8, None),
    ],
)
def test_how_far_the_stages_are(stage: str, done: int, running: str | None) -> None:
    found = stages_at(stage)
    assert tuple(each.name for each in found) == ALL
    assert [each.status for each in found].count(StageStatus.DONE) == done
    assert (
        next((each.name for each in found if each.status is StageStatus.RUNNING), None) == running
    )


def test_a_stage_of_tomorrow_is_told_as_it_is() -> None:
    (found,) = stages_at("PRE_BAKE")
    assert (found.name, found.status) == ("PRE_BAKE", StageStatus.RUNNING)
