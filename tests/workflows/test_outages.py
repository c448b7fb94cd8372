"""Deployments while AWS does not answer, or no function runs."""

from __future__ import annotations

import json

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.domain.rollout.failed_polls import MOST_FAILED
from quorumshift.domain.rollout.rollout import EndedBy, Progress
from tests.tasks.aws import MemoryAws
from tests.tasks.conftest import aws as aws
from tests.workflows.executed import (
    NO_ANSWER,
    Dead,
    end_rollout,
    execute,
    stop_green,
)


@pytest.mark.parametrize("first", [1, 3])
def test_a_deployment_can_succeed_during_an_outage(aws: MemoryAws, first: int) -> None:
    """At d002de7 the poll that would have seen the success made the execution undo it."""
    answers = aws.apis["codedeploy"].answers
    working = answers["get_deployment"]

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment" and times == first:
            answers["get_deployment"] = NO_ANSWER
            end_rollout(aws, Progress.SUCCEEDED)
        if state == "PollDeployment" and times == first + 16:
            answers["get_deployment"] = working

    ended = execute("deploy", {}, meddle)
    assert ended.at == "Deployed"
    assert ended.states.count("PollDeployment") == first + 16
    assert ended.state["observation"]["waited"] == (first + 16) * 15
    assert [subject for subject, _ in aws.messages] == ["sample: started", "sample: deployed"]


def test_during_an_outage_the_deadline_holds_and_the_cause_names_the_outage(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_DEADLINE_MINUTES", "10")
    answers = aws.apis["ecs"].answers
    working = answers["describe_services"]

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment" and times == 5:
            answers["describe_services"] = NO_ANSWER
        if state == "StopDeployment":
            answers["describe_services"] = working
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert (ended.at, ended.error) == ("RolledBack", "DeadlinePassed")
    assert ended.states.count("PollDeployment") == 40
    assert "AWS could not be asked: AWS could not serve describe_services" in ended.cause
    assert aws.service.deeds == ["stop"]


def test_failed_polls_count_as_waits(aws: MemoryAws, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMSHIFT_DEADLINE_MINUTES", "10")

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment" and times % 4:
            raise Dead("exit status 137")
        if state == "StopDeployment":
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert (ended.at, ended.error) == ("RolledBack", "DeadlinePassed")
    assert ended.states.count("PollDeployment") == 40


@pytest.mark.parametrize("state", ["PollDeployment", "PollRollback"])
def test_a_function_that_never_runs_is_given_up_before_the_history_is_full(
    aws: MemoryAws, state: str
) -> None:
    def meddle(at: str, times: int) -> None:
        if at == "PollDeployment" and state == "PollRollback":
            end_rollout(aws, Progress.FAILED)
        if at == state:
            raise Dead("exit status 137")
        if at == "StopDeployment" and state == "PollDeployment":
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert ended.states.count(state) == MOST_FAILED
    assert ended.error == "Runtime.ExitError"
    assert "exit status 137" in ended.cause
    assert ended.at == ("RolledBack" if state == "PollDeployment" else "Failed")


def test_failed_polls_of_the_rollout_do_not_count_for_the_rollback(aws: MemoryAws) -> None:
    """At 95e532a both loops had one count: after a rollout that had missed 230 looks the rollback
    was given up at the tenth, and its deadline was nearly over before its first."""

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment" and times < MOST_FAILED:
            raise Dead("exit status 137")
        if state == "PollDeployment":
            end_rollout(aws, Progress.FAILED)
        if state == "PollRollback" and times < 20:
            raise Dead("exit status 137")
        if state == "PollRollback":
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert ended.at == "RolledBack"
    assert ended.states.count("PollDeployment") == MOST_FAILED
    assert ended.state["rollback"]["waited"] == 19 * 15


@pytest.mark.parametrize("both", [False, True])
def test_the_cause_is_that_of_the_last_poll_that_failed(aws: MemoryAws, both: bool) -> None:
    """If both the rollout and the rollback were given up, the cause is that of the rollback."""

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment":
            raise Dead("exit status 137")
        if state == "PollRollback" and both:
            raise Dead("exit status 139")
        if state == "PollRollback":
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert ended.at == ("Failed" if both else "RolledBack")
    assert ("exit status 139" if both else "exit status 137") in ended.cause
    assert ended.states.count("PollRollback") == (MOST_FAILED if both else 2)


def test_a_rollback_is_followed_through_an_outage(aws: MemoryAws) -> None:
    answers = aws.apis["codedeploy"].answers
    working = answers["get_deployment"]

    def meddle(state: str, times: int) -> None:
        if state == "PollDeployment":
            end_rollout(aws, Progress.FAILED)
        if state == "PollRollback" and times == 1:
            answers["get_deployment"] = NO_ANSWER
        if state == "PollRollback" and times == 16:
            answers["get_deployment"] = working
            stop_green(aws)

    ended = execute("deploy", {}, meddle)
    assert ended.at == "RolledBack"
    assert ended.state["rollback"]["waited"] == 15 * 15


@pytest.mark.parametrize("state", ["StopDeployment", "VerifyRollback"])
def test_states_that_must_succeed_outlast_an_outage(aws: MemoryAws, state: str) -> None:
    def meddle(at: str, times: int) -> None:
        if at == "PollDeployment":
            aws.evidence.append(json.dumps({"name": "AfterInstall", "passed": False, "reason": ""}))
            end_rollout(aws, Progress.FAILED, EndedBy.CHECK)
            stop_green(aws)
        if at == state and times <= 100:
            raise Transient("no reply")

    assert execute("deploy", {}, meddle).at == "RolledBack"
