"""A hook's answer is returned and logged, and does not wait long for the log."""

from __future__ import annotations

import json
from typing import Any

import pytest

from quorumshift.domain.data import to_json
from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.domain.rollout.rollout import (
    HookResult,
)
from quorumshift.usecases.checks.questions import Question, ask, log
from quorumshift.usecases.patience import Patience
from tasks.wiring import evidence, hook_answers, patience
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT
from tests.usecases.test_patience import Clock

QUESTION, YES = Question(DEPLOYMENT, "hook-1"), HookResult("AfterInstall", True, "fine")


@pytest.mark.parametrize("event", [None, "text", [], {"DeploymentId": DEPLOYMENT}])
def test_what_is_no_event_of_a_hook_is_refused(event: Any) -> None:
    with pytest.raises(ValueError, match="not the event of a hook"):
        Question.read(event)


@pytest.mark.parametrize("found", [None, YES])
def test_the_result_and_the_log_name_the_deployment(
    aws: MemoryAws, capsys: pytest.CaptureFixture[str], found: HookResult | None
) -> None:
    told = ask(YES.name, QUESTION, hook_answers(), evidence, lambda _: found, patience(None))
    line = {"deployment": DEPLOYMENT, **(to_json(found) or {})}
    assert told == {**line, "answered": bool(found)}
    assert list(map(json.loads, capsys.readouterr().out.splitlines())) == ([line] if found else [])


@pytest.mark.parametrize(("left", "last_try"), [(600, 20), (15, 10)])
def test_the_log_is_tried_for_half_a_minute_at_most(
    aws: MemoryAws, left: int, last_try: int
) -> None:
    aws.apis["logs"].answers["put_log_events"] = Transient("down")
    clock = Clock(0)
    log(QUESTION.deployment, YES, evidence, Patience(clock, left))
    assert clock.now() == last_try
