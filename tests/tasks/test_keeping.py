"""The keeper, look by look: what it sees, what it does, and what people are told."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.cluster.replacement import LONGEST_SECONDS as LONGEST_REPLACEMENT
from quorumshift.domain.errors import (
    ChangeRefused,
    Transient,
)
from quorumshift.domain.recovery.keeper import GRACE_SECONDS, KeeperObservation
from quorumshift.domain.rollout.appspec import HANDOVER_STAGE
from quorumshift.domain.rollout.rollout import (
    Progress,
    RolloutStage,
    StageStatus,
)
from quorumshift.usecases.keeping import LONGEST_SECONDS, Kept
from quorumshift.usecases.observer import Observer
from tasks import keep
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.sample import EXECUTION, SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.test_watchdog import ASKED, create
from tests.usecases.service import DEPLOYMENT
from tests.usecases.test_replacing import replacing

DOWN = refusal("InternalError", status=500)
VOTERS = ["arn:b1", "arn:b2", "arn:b3"]
WHOLE = SETTINGS.policy.lock_minutes


def orphan(
    aws: MemoryAws, progress: Progress = Progress.RUNNING, ago: float = GRACE_SECONDS
) -> None:
    """A deployment whose execution, like each handover that has ended, did so ``ago`` seconds."""
    create(aws)
    aws.service.rollout = replace(aws.service.rollout, progress=progress)
    aws.executions[EXECUTION["name"]] = "ABORTED"
    end = datetime.fromtimestamp(aws.service.clock.now() - ago, UTC)
    api = aws.apis["stepfunctions"].answers
    listed, described = api["list_executions"], api["describe_execution"]
    ours = {**listed("ABORTED")["executions"][0], "executionArn": EXECUTION["id"]}

    def describe(executionArn: str) -> Any:
        found = described(executionArn)
        return found if isinstance(found, Exception) else {**found, "stopDate": end}

    api["describe_execution"] = describe
    api["list_executions"] = lambda statusFilter="", **_: (
        listed(statusFilter) if statusFilter else {"executions": [ours]}
    )


def handover_dies(aws: MemoryAws) -> None:
    waits = (RolloutStage(HANDOVER_STAGE, StageStatus.RUNNING),)
    aws.service.rollout = replace(aws.service.rollout, stages=waits)
    aws.executions["d-1-green"], aws.inputs["d-1-green"] = "FAILED", json.dumps(ASKED)


def minutes_left(aws: MemoryAws) -> float:
    return ((aws.service.tasks["b1"].locked_until or 0) - aws.service.clock.now()) / 60


@pytest.mark.parametrize(("description", "other"), [(None, ""), ("by hand", DEPLOYMENT)])
def test_what_it_sees_without_a_deployment_of_ours(
    aws: MemoryAws, description: str | None, other: str
) -> None:
    aws.description, aws.scaling.suspended = description, set()
    wiring().scaling.suspend("d-0")
    seen = wiring().keeping.look()
    assert seen == KeeperObservation(
        seen.cluster,
        other=other,
        followed=False,
        suspended_for="d-0",
        foreign=wiring().deployments.brief(other) if other else None,
        unguarded=other,
    )
    since = aws.apis["codedeploy"].asked("list_deployments")[0]["createTimeRange"]["start"]
    assert datetime.fromisoformat(since).timestamp() <= aws.service.clock.now() - LONGEST_SECONDS


@pytest.mark.parametrize(
    ("progress", "active", "facts", "green_of"),
    [
        (Progress.RUNNING, DEPLOYMENT, {"question": "hook-1"}, DEPLOYMENT),
        (Progress.STOPPED, "d-undo", {"undoing": True}, DEPLOYMENT),
        (Progress.STOPPED, "d-9", {"other": "d-9"}, None),
        (Progress.STOPPED, None, {}, None),
    ],
)
def test_what_it_sees_of_our_last_deployment(
    aws: MemoryAws,
    progress: Progress,
    active: str | None,
    facts: dict[str, Any],
    green_of: str | None,
) -> None:
    orphan(aws, progress)
    handover_dies(aws)
    aws.executions |= {"d-1-blue-1": "FAILED", "d-1-blue-2": "RUNNING"}
    service, w = aws.service, wiring()
    service.rollout, service.active = (
        replace(service.rollout, undone_by="d-undo", revision=12),
        lambda: active,
    )
    roster = service.roster(None)
    w.service.roster = lambda deployment: (
        roster if deployment else replace(roster, tasks=roster.tasks[:3])
    )
    assert replace(w.keeping, deployments=service).look() == KeeperObservation(
        w.observer.look(green_of), service.rollout, followed=False, moving=True, called=1, **facts
    )


@pytest.mark.parametrize("status", ["RUNNING", "ABORTED"])
def test_it_leaves_alone_what_the_execution_or_the_watchdog_looks_after(
    aws: MemoryAws, status: str
) -> None:
    orphan(aws, ago=GRACE_SECONDS - 1)
    handover_dies(aws)
    aws.executions[EXECUTION["name"]] = status
    assert keep.handler({}, None) == {"deeds": [], "failed": [], "news": [], "gaps": []}
    assert aws.messages == []


def test_a_deployment_that_nobody_follows_is_answered_and_stopped(
    aws: MemoryAws, capsys: pytest.CaptureFixture[str]
) -> None:
    orphan(aws)
    handover_dies(aws)
    answered, stopped = keep.handler({}, None)["news"]
    assert capsys.readouterr().out.splitlines()[-3:] == ["hold", "answer", "stop"]
    assert (len(aws.service.locked), aws.answers, aws.service.deeds) == (
        2,
        [("hook-1", "Failed")],
        ["stop"],
    )
    assert answered.startswith("AfterAllowTraffic of deployment d-1 is answered with Failed")
    assert stopped.startswith("Deployment d-1 ran without its execution")
    ((subject, text),) = aws.messages
    assert subject == "sample: cleaned up"
    assert f"{answered} {stopped}" in " ".join(text.split())
    assert aws.streams == {DEPLOYMENT, "told-d-1-1970-01-01-answer", "told-d-1-1970-01-01-stop"}


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_an_action_that_fails_does_not_hold_up_the_next(
    aws: MemoryAws, error: type[Exception]
) -> None:
    orphan(aws)
    aws.apis["ecs"].answers["update_task_protection"] = error("not now")
    kept = wiring().keeping.keep()
    assert (kept.deeds, kept.failed) == (("stop",), ("hold: not now",))


def test_votes_of_a_deployment_that_has_failed_go_back(aws: MemoryAws) -> None:
    orphan(aws, Progress.FAILED)
    aws.service.raft.admit("g1", ["b1"])
    assert wiring().keeping.keep().news == ("Votes that deployment d-1 had moved go back to blue.",)
    assert aws.executions["d-1-blue-1"] == "RUNNING"


def test_between_deployments_locks_are_renewed_or_given_back_without_a_word(aws: MemoryAws) -> None:
    aws.service.lock(["arn:b1", "arn:g1"], 60)
    assert wiring().keeping.keep() == Kept(("renew", "letGo", "reconcile"))
    confirming = SETTINGS.policy.stabilisation_seconds / 60
    assert (aws.service.locked, minutes_left(aws)) == ({"b1"}, pytest.approx(WHOLE - confirming))
    assert aws.messages == []


@pytest.mark.parametrize(
    ("before", "after", "handovers", "kept"),
    [
        pytest.param(None, None, {"d-1-green": "RUNNING"}, True, id="a-handover-begins"),
        pytest.param(None, "by hand", {}, True, id="a-deployment-begins"),
        pytest.param("by hand", "by hand", {}, False, id="a-deployment-was-seen"),
    ],
)
def test_a_lock_stays_if_something_has_begun_since_the_look(
    aws: MemoryAws, before: str | None, after: str | None, handovers: dict[str, str], kept: bool
) -> None:
    aws.service.lock(["arn:g1"], 60)
    aws.description, observe = before, aws.service.raft.observe

    def meanwhile(addresses: Sequence[str]) -> Any:
        aws.description, aws.executions = after, dict(handovers)
        return observe(addresses)

    aws.service.raft.observe = meanwhile
    wiring().keeping.keep()
    assert ("g1" in aws.service.locked) is kept


@pytest.mark.parametrize(("before", "after"), [(60, WHOLE), (WHOLE - 1, WHOLE - 1)])
def test_old_locks_are_renewed_even_if_the_look_fails(
    aws: MemoryAws, before: int, after: int
) -> None:
    aws.service.lock(VOTERS, before)
    aws.apis["codedeploy"].answers["list_deployments"] = DOWN
    with pytest.raises(Transient):
        wiring().keeping.keep()
    assert minutes_left(aws) == after


def test_trouble_that_lasts_is_told_once_a_day(aws: MemoryAws) -> None:
    aws.service.kill("b3")
    aws.service.size = 2
    for hours in (0, 23, 1):
        aws.service.cluster.now += hours * 3600
        keep.handler({}, None)
    assert ["Run more tasks" in text for _, text in aws.messages] == [True, True]
    assert aws.streams == {
        f"told-{gap}-{day}" for gap in ("too-few-tasks", "cannot-reconcile") for day in (0, 1)
    }


@pytest.mark.parametrize("silent", [False, True])
def test_scaling_that_was_left_suspended_goes_on(aws: MemoryAws, silent: bool) -> None:
    orphan(aws, Progress.SUCCEEDED)
    aws.scaling.suspended = set()
    wiring().scaling.suspend("d-0")
    register = aws.scaling.api.answers["register_scalable_target"]

    def meanwhile(**target: Any) -> Any:
        for node in aws.service.cluster.nodes.values():
            node.up = not silent
        return register(**target)

    aws.scaling.api.answers["register_scalable_target"] = meanwhile
    locks = " no node told who votes, so the locks are kept until one does." if silent else ""
    assert wiring().keeping.keep().news == (
        "Deployment d-0 has ended, and automatic scaling was still suspended for it. "
        f"It goes on as before.{locks}",
    )
    assert aws.scaling.suspended == set()


@pytest.mark.parametrize(
    ("task", "news"),
    [
        ("arn:gone", []),
        ("arn:b2", ["The task arn:b2 was to be replaced, and still votes after 30 minutes"]),
    ],
)
def test_a_forgotten_replacement_is_ended_and_told_if_the_node_stays(
    aws: MemoryAws, task: str, news: list[str]
) -> None:
    service, w = aws.service, wiring()
    service.lock(VOTERS, WHOLE)
    service.replacement = Replacement(task, 3, -LONGEST_REPLACEMENT)
    observer = Observer(service, service.raft, service.clock, w.policy)
    kept = replace(w.keeping, observer=observer, replacing=replacing(service)[0]).keep()
    assert ([said.partition(". ")[0] for said in kept.news], service.replacement) == (news, None)
