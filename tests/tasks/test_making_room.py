"""Which deployment counts as in the way, and how its rollback is counted."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import Any

import pytest

from quorumshift.domain.rollout.rollout import (
    HookResult,
    Progress,
    Rollout,
)
from quorumshift.usecases.keeping import LONGEST_SECONDS
from quorumshift.usecases.making_room import MakingRoom, Room, RoomDecision
from tasks.wiring import evidence, wiring
from tests.tasks.aws import MemoryAws
from tests.tasks.test_make_room import OTHERS, green_ends
from tests.usecases.service import DEPLOYMENT

WHY = HookResult("Continue", False, "ada deploys v3 instead")
FREE = Room(RoomDecision.FREE, "nothing was under way")
STOPPED = Rollout(DEPLOYMENT, Progress.STOPPED)


def look(aws: MemoryAws, rollout: Rollout, last: Room | None = None) -> Room:
    aws.description, aws.service.rollout = OTHERS, rollout
    watch = replace(wiring().watch, deployments=aws.service)
    return MakingRoom(watch, wiring().deployments).look(last, 15, WHY)


@pytest.mark.parametrize(
    "end", [{"progress": Progress.SUCCEEDED}, {"undone_by": "d-2"}, {"replaced_by": "d-9"}]
)
def test_what_will_not_be_rolled_back_any_more_is_not_in_the_way(
    aws: MemoryAws, end: dict[str, Any]
) -> None:
    assert look(aws, replace(STOPPED, **end)) == FREE
    since = aws.apis["codedeploy"].asked("list_deployments")[0]["createTimeRange"]["start"]
    assert datetime.fromisoformat(since).timestamp() <= aws.service.clock.now() - LONGEST_SECONDS


def test_what_has_left_no_green_task_is_not_in_the_way(aws: MemoryAws) -> None:
    green_ends(aws)
    assert look(aws, STOPPED) == FREE


def test_a_rollback_is_followed_and_never_stopped(aws: MemoryAws) -> None:
    """An earlier try has stopped the deployment, and its reply was lost."""
    evidence().write(DEPLOYMENT, WHY)
    undo, undone = (
        Rollout("d-2", Progress.RUNNING, undoes=DEPLOYMENT),
        replace(STOPPED, undone_by="d-2"),
    )
    aws.service.active = lambda: undo.id
    aws.service.describe = lambda deployment: undo if deployment == undo.id else undone
    second = look(aws, undone, look(aws, undone))
    assert second == Room(RoomDecision.WAIT, "rollback d-2 is under way", 30, 30, DEPLOYMENT, True)
    assert aws.service.deeds == []
