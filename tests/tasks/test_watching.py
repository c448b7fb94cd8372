"""One look at a deployment or its rollback: what is seen, counted, and kept locked."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from quorumshift.domain.cluster.health import assess
from quorumshift.domain.errors import (
    ChangeRefused,
    RollbackFailed,
    Transient,
)
from quorumshift.domain.handover.locks import RENEWED_TIMES
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.domain.rollout.appspec import HANDOVER_STAGE
from quorumshift.domain.rollout.poll import RolloutAssessment, RolloutDecision, RolloutObservation
from quorumshift.domain.rollout.rollout import (
    Alarm,
    HookResult,
    Progress,
    Rollout,
    RolloutStage,
    StageStatus,
    TaskFailure,
)
from quorumshift.usecases.watching import Pace, Undone
from tasks.wiring import evidence, wiring
from tests.tasks.aws import MemoryAws
from tests.tasks.test_keeping import WHOLE, minutes_left
from tests.usecases.service import DEPLOYMENT
from tests.usecases.test_handover import Service

PACE = Pace(15, 86_400)
BEGUN = RolloutStage("BeforeInstall", StageStatus.DONE)
WAIT = RolloutAssessment(RolloutDecision.WAIT)


def test_a_look_replaces_all_that_the_last_one_saw_and_counts_the_missed_ones(
    aws: MemoryAws,
) -> None:
    w, check = wiring(), HookResult("BeforeInstall", True, "fine")
    evidence().write(DEPLOYMENT, check)
    alarms, failures = (Alarm("errors", False),), (TaskFailure("arn:g0", "out of memory"),)
    more: Any = SimpleNamespace(describe=lambda: alarms, failures=lambda _: failures)
    last = RolloutObservation(0, 100, 900, Rollout("", Progress.RUNNING), unseen="down", missed=1)
    seen = replace(w.watch, alarms=more, green=more).look(DEPLOYMENT, last, PACE, 3)
    rollout, cluster = w.deployments.describe(DEPLOYMENT), w.observer.look(DEPLOYMENT)
    found = (rollout, alarms, failures, (check,), cluster, assess(cluster, w.policy))
    assert seen == RolloutObservation(w.clock.now(), 145, 900, *found, meaning=WAIT, missed=3)


def test_without_an_answer_of_aws_only_the_time_moves_on(aws: MemoryAws) -> None:
    aws.service.rollout = replace(aws.service.rollout, stages=(BEGUN,))
    last = wiring().watch.look(DEPLOYMENT, None, PACE)
    assert last.early == 0
    aws.apis["ecs"].calls.clear()
    aws.apis["codedeploy"].answers["get_deployment"] = Transient("down")
    aws.service.clock.sleep(1)
    assert wiring().watch.look(DEPLOYMENT, last, PACE) == replace(
        last, at=last.at + 1, waited=30, unseen="down"
    )
    assert aws.apis["ecs"].asked("update_task_protection") == []


@pytest.mark.parametrize(
    ("progress", "stages", "locks"),
    [
        (Progress.RUNNING, (), 0),
        (Progress.RUNNING, (BEGUN,), 2),
        (Progress.RUNNING, (BEGUN, RolloutStage(HANDOVER_STAGE, StageStatus.RUNNING)), 0),
        (Progress.RUNNING, (BEGUN, RolloutStage(HANDOVER_STAGE, StageStatus.DONE)), 2),
        (Progress.STOPPED, (BEGUN,), 0),
    ],
)
def test_a_quorum_is_kept_locked_before_and_after_the_handover(
    aws: MemoryAws, progress: Progress, stages: tuple[RolloutStage, ...], locks: int
) -> None:
    aws.service.rollout = Rollout(DEPLOYMENT, progress, stages)
    wiring().watch.look(DEPLOYMENT, None, PACE)
    assert len(aws.service.locked) == locks


@pytest.mark.parametrize("early", [0, 1])
def test_locks_are_renewed_three_times_in_their_life(aws: MemoryAws, early: int) -> None:
    aws.service.rollout = replace(aws.service.rollout, stages=(BEGUN,))
    aws.service.lock(["arn:b1", "arn:b2"], WHOLE - 1)
    last = RolloutObservation(0, 100, 86_400, aws.service.rollout, renewed=100)
    seen = wiring().watch.look(DEPLOYMENT, last, Pace(WHOLE * 60 // RENEWED_TIMES - early, 86_400))
    assert (minutes_left(aws), seen.renewed) == (
        (WHOLE - 1, 100) if early else (WHOLE, seen.waited)
    )


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_locks_that_cannot_be_made_are_logged_and_stop_nothing(
    aws: MemoryAws, capsys: pytest.CaptureFixture[str], error: type[Exception]
) -> None:
    aws.service.rollout = replace(aws.service.rollout, stages=(BEGUN,))
    aws.apis["ecs"].answers["update_task_protection"] = error("not now")
    assert wiring().watch.look(DEPLOYMENT, None, PACE).meaning == WAIT
    assert capsys.readouterr().out == "locks not kept: not now\n"


def test_while_the_handover_goes_on_the_locks_are_left_to_it(aws: MemoryAws) -> None:
    moving = RolloutStage(HANDOVER_STAGE, StageStatus.RUNNING)
    aws.service.rollout = replace(aws.service.rollout, stages=(BEGUN, moving))
    locks: Any = Mock()
    assert replace(wiring().watch, locks=locks).look(DEPLOYMENT, None, PACE).meaning == WAIT
    assert locks.mock_calls == []


def test_a_rollback_that_cannot_be_seen_is_waited_for_until_the_deadline(aws: MemoryAws) -> None:
    aws.apis["codedeploy"].answers["get_deployment"] = Transient("down")
    last = Undone(RollbackDecision.HAND_BACK, "g1 votes", 100, "d-2", None, None, 1)
    reason, look = "the rollback could not be looked at: down", wiring().watch.look_at_rollback
    assert look(DEPLOYMENT, last, Pace(15, 146), 3) == Undone(
        RollbackDecision.WAIT, reason, 145, "d-2", None, None, 3
    )
    with pytest.raises(RollbackFailed, match=reason):
        look(DEPLOYMENT, last, Pace(15, 145), 3)


def test_votes_that_belong_to_another_deployment_are_not_handed_back(aws: MemoryAws) -> None:
    aws.service.raft.admit("g1", ["b1"])
    engine = Service(runs="d-9", rollout=Rollout(DEPLOYMENT, Progress.STOPPED, undone_by="d-2"))
    seen = replace(wiring().watch, deployments=engine).look_at_rollback(DEPLOYMENT, None, PACE)
    assert (seen.reason, seen.waited, aws.executions) == ("rollback d-2 is under way", 15, {})
