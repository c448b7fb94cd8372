"""Decisions about a handover that was ended before it could answer."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    Progress,
    StageStatus,
)
from quorumshift.domain.recovery.rollback import EndedHandover, Recovery, recovery_of

LONGEST = 2400.0
STOPPED = EndedHandover("arn:d-1-green", "ABORTED", stopped=True, resumed=0, age=600.0)
DEATHS = {
    "stopped": STOPPED,
    "stopped again": replace(STOPPED, resumed=1),
    "stopped late": replace(STOPPED, age=LONGEST + 1),
    "timed out": replace(STOPPED, status="TIMED_OUT", stopped=False),
    "failed": replace(STOPPED, status="FAILED", stopped=False),
}


def rollout(progress: Progress, stage: StageStatus) -> Deployment:
    return Deployment("d-1", progress, stages=(DeploymentStage(HANDOVER_STAGE, stage),))


@pytest.mark.parametrize("stage", [StageStatus.RUNNING, StageStatus.PENDING])
@pytest.mark.parametrize("death", DEATHS)
def test_an_open_call_is_answered_unless_the_handover_can_be_resumed(
    death: str, stage: StageStatus
) -> None:
    found = recovery_of(DEATHS[death], rollout(Progress.RUNNING, stage), LONGEST)
    assert found is (Recovery.RESUME if death == "stopped" else Recovery.ANSWER)


@pytest.mark.parametrize("stage", [StageStatus.DONE, StageStatus.FAILED])
@pytest.mark.parametrize("death", DEATHS)
def test_an_answered_call_is_not_answered_again(death: str, stage: StageStatus) -> None:
    assert recovery_of(DEATHS[death], rollout(Progress.RUNNING, stage), LONGEST) is Recovery.NOTHING
    assert (
        recovery_of(DEATHS[death], rollout(Progress.SUCCEEDED, stage), LONGEST) is Recovery.NOTHING
    )


@pytest.mark.parametrize("progress", [Progress.STOPPED, Progress.FAILED])
def test_while_the_rollout_is_rolled_back_the_votes_still_have_to_go_home(
    progress: Progress,
) -> None:
    for stage in (StageStatus.RUNNING, StageStatus.FAILED):
        assert recovery_of(STOPPED, rollout(progress, stage), LONGEST) is Recovery.RESUME
    failed = DEATHS["failed"]
    assert recovery_of(failed, rollout(progress, StageStatus.RUNNING), LONGEST) is Recovery.ANSWER
    assert recovery_of(failed, rollout(progress, StageStatus.FAILED), LONGEST) is Recovery.NOTHING


@pytest.mark.parametrize("death", DEATHS)
def test_without_a_call_there_is_nothing_to_answer(death: str) -> None:
    found = recovery_of(DEATHS[death], None, LONGEST)
    assert found is (Recovery.RESUME if death == "stopped" else Recovery.NOTHING)


def test_a_handover_is_resumed_up_to_its_last_second() -> None:
    assert recovery_of(replace(STOPPED, age=LONGEST), None, LONGEST) is Recovery.RESUME
