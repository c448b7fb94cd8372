"""The hook ``AfterAllowTraffic``, as CodeDeploy calls it."""

from __future__ import annotations

from dataclasses import replace

import pytest

import tasks.wiring
from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.domain.rollout.answers import at_step
from quorumshift.domain.rollout.checks.analysis import METRICS
from quorumshift.domain.rollout.rollout import (
    HookResult,
)
from tasks.hooks import after_allow_traffic
from tasks.wiring import wiring
from tests.sample import SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.test_analysis import PAID
from tests.tasks.test_deploy_tasks import MARKED
from tests.tasks.test_hooks import EVENT, evidence, no_after_an_error
from tests.usecases.service import DEPLOYMENT


def test_after_traffic_the_handover_answers_and_not_the_hook(aws: MemoryAws) -> None:
    result = after_allow_traffic.handler(EVENT, None)
    assert not result["answered"]
    assert aws.answers == []
    assert aws.executions == {f"{DEPLOYMENT}-green": "RUNNING"}


def test_a_handover_that_cannot_start_is_a_no(aws: MemoryAws) -> None:
    aws.apis["stepfunctions"].answers["start_execution"] = RuntimeError("no such machine")
    after_allow_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert evidence(aws)["reason"] == "RuntimeError: no such machine"


def test_another_call_of_the_last_hook_gets_no_second_handover(aws: MemoryAws) -> None:
    after_allow_traffic.handler(EVENT, None)
    after_allow_traffic.handler({**EVENT, "LifecycleEventHookExecutionId": "hook-2"}, None)
    assert (aws.answers, evidence(aws)["name"]) == ([("hook-2", "Failed")], "AfterAllowTraffic")


def test_an_error_becomes_a_no_in_its_name(aws: MemoryAws) -> None:
    assert no_after_an_error(aws, after_allow_traffic)["name"] == "AfterAllowTraffic"


def test_the_handover_starts_only_after_the_metrics_were_good(aws: MemoryAws) -> None:
    wiring().settings, aws.description = replace(SETTINGS, checks=(PAID,)), MARKED
    with pytest.raises(Transient, match="the metrics have not said yes"):
        after_allow_traffic.handler(EVENT, None)
    assert aws.executions == {}
    tasks.wiring.evidence().write(DEPLOYMENT, HookResult(METRICS, True, "", at_step(100)))
    after_allow_traffic.handler(EVENT, None)
    assert aws.executions == {f"{DEPLOYMENT}-green": "RUNNING"}
