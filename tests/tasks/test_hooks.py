"""The hooks answer in every case, and log the reason."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

import tasks.wiring
from quorumshift.domain.errors import Transient
from quorumshift.domain.rollout.rollout import Progress
from tasks.hooks import (
    after_allow_test_traffic,
    after_allow_traffic,
    after_install,
    before_allow_traffic,
    before_install,
)
from tests.adapters.aws.api import Api, refusal
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.usecases.service import DEPLOYMENT

EVENT = {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"}
HANDLERS = [
    before_install,
    after_install,
    after_allow_test_traffic,
    before_allow_traffic,
    after_allow_traffic,
]


def evidence(aws: MemoryAws) -> dict[str, Any]:
    (line,) = aws.evidence
    return dict(json.loads(line))


class Invocation:
    """A context with fifteen minutes on the memory's clock."""

    def __init__(self, aws: MemoryAws) -> None:
        self._clock = aws.service.clock
        self._ends = self._clock.now() + 900

    def get_remaining_time_in_millis(self) -> int:
        return int((self._ends - self._clock.now()) * 1000)


def failing(aws: MemoryAws, which: int) -> list[str]:
    """Record the calls of AWS by name. The call with the number ``which`` gets no answer."""
    seen: list[str] = []

    def wrap(name: str, answer: Any) -> Any:
        def call(**parameters: Any) -> Any:
            seen.append(name)
            if len(seen) - 1 == which:
                return refusal("InternalError", status=500)
            return answer(**parameters) if callable(answer) else answer

        return call

    for api in aws.apis.values():
        api.answers = {name: wrap(name, answer) for name, answer in api.answers.items()}
    return seen


def fresh(monkeypatch: pytest.MonkeyPatch) -> MemoryAws:
    aws = MemoryAws()
    monkeypatch.setattr("tasks.wiring.client", aws.client)
    monkeypatch.setattr(
        "quorumshift.adapters.raft.control.raft_control",
        lambda *_: aws.service.raft,
    )
    monkeypatch.setattr("quorumshift.adapters.clock.SystemClock", lambda: aws.service.clock)
    tasks.wiring.wiring.cache_clear()
    return aws


def went_well(aws: MemoryAws) -> bool:
    return aws.answers == [("hook-1", "Succeeded")] or aws.executions == {
        f"{DEPLOYMENT}-green": "RUNNING"
    }


@pytest.mark.parametrize("hook", HANDLERS)
def test_every_hook_survives_one_call_without_an_answer_of_aws(
    aws: MemoryAws, site: Site, monkeypatch: pytest.MonkeyPatch, hook: Any
) -> None:
    """At d002de7 each of these calls, 51 in all, rolled the deployment back."""
    elbv2 = aws.apis["elbv2"].answers
    which = 0
    while True:
        memory = fresh(monkeypatch)
        memory.apis["elbv2"] = Api("elbv2", **elbv2)
        seen = failing(memory, which)
        hook.handler(EVENT, Invocation(memory))
        assert went_well(memory), f"call {which}, {seen[which]}: {memory.answers}"
        if which >= len(seen):
            break
        which += 1
    assert which >= 3


@pytest.mark.parametrize("hook", HANDLERS)
def test_a_hook_without_an_answer_of_aws_is_left_to_the_next_try(aws: MemoryAws, hook: Any) -> None:
    working = aws.apis["codedeploy"].answers["get_deployment"]
    aws.apis["codedeploy"].answers["get_deployment"] = refusal("InternalError", status=500)
    began = aws.service.clock.now()
    with pytest.raises(Transient):
        hook.handler(EVENT, Invocation(aws))
    assert 600 < aws.service.clock.now() - began < 800
    assert (aws.answers, aws.evidence, aws.executions) == ([], [], {})
    aws.apis["codedeploy"].answers["get_deployment"] = working


def no_after_an_error(aws: MemoryAws, hook: Any) -> dict[str, Any]:
    """Every error becomes a no that names it. Returns what was logged."""
    aws.apis["codedeploy"].answers["get_deployment"] = RuntimeError("boom")
    hook.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert evidence(aws)["reason"] == "RuntimeError: boom"
    return evidence(aws)


@pytest.mark.parametrize("hook", HANDLERS)
def test_a_hook_without_settings_still_says_no(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch, hook: Any
) -> None:
    monkeypatch.delenv("QUORUMSHIFT_CLUSTER")
    hook.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert "QUORUMSHIFT_CLUSTER is missing" in evidence(aws)["reason"]


def test_codedeploy_is_answered_even_if_the_evidence_cannot_be_logged(aws: MemoryAws) -> None:
    aws.apis["logs"] = Api("logs", create_log_stream=RuntimeError("logs are down"))
    before_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]


@pytest.mark.parametrize("hook", HANDLERS)
def test_the_hooks_of_a_rollback_always_say_yes(aws: MemoryAws, hook: Any) -> None:
    aws.undoes = "d-0"
    aws.service.kill("b3")
    hook.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]


@pytest.mark.parametrize("hook", HANDLERS)
@pytest.mark.parametrize("progress", [Progress.STOPPED, Progress.FAILED, Progress.SUCCEEDED])
def test_a_late_call_of_the_hook_starts_nothing(
    aws: MemoryAws, hook: Any, progress: Progress
) -> None:
    """Lambda may deliver the event hours later. A handover that starts then would be the second
    one."""
    aws.service.rollout = replace(aws.service.rollout, progress=progress)
    hook.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert aws.executions == {}
    assert evidence(aws)["consequence"]


def test_an_event_that_is_not_from_codedeploy_is_refused(aws: MemoryAws) -> None:
    with pytest.raises(ValueError, match="LifecycleEventHookExecutionId"):
        before_install.handler({}, None)


@pytest.mark.parametrize(
    ("kind", "does"),
    [({"undoes": "d-0"}, "rolls d-0 back"), ({"founds": True}, "founds the service")],
)
def test_a_hook_says_why_it_checked_nothing(
    aws: MemoryAws, kind: dict[str, Any], does: str
) -> None:
    tasks.wiring.wiring().deployments.describe = lambda deployment: replace(
        aws.service.rollout, **kind
    )
    told = before_install.handler(EVENT, None)
    assert (told["passed"], told["reason"]) == (
        True,
        f"this deployment {does}, so nothing was checked",
    )
