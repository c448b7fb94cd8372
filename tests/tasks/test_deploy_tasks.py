"""The tasks of ``deploy``, each with the state it gets."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.data import to_json
from quorumshift.domain.description.checks import OwnCheck, analysis_minutes
from quorumshift.domain.errors import (
    ClusterUnsafe,
    DeploymentActive,
    DeploymentsFrozen,
    InvalidRequest,
    RollbackFailed,
    Transient,
)
from quorumshift.domain.rollout.event_budget import EVENTS_A_LOOK, pace
from quorumshift.domain.rollout.marks import mark_for, read_mark
from quorumshift.domain.rollout.rollout import (
    EndedBy,
    HookResult,
    Progress,
)
from tasks import (
    create_deployment,
    notify_failed,
    notify_rolled_back,
    notify_succeeded,
    poll_deployment,
    poll_rollback,
    register_task_definition,
    stop_deployment,
    validate_request,
    verify_outcome,
    verify_raft,
    verify_rollback,
)
from tasks.wiring import evidence
from tasks.wiring import wiring as wired
from tests.adapters.aws.api import refusal
from tests.sample import DEFINITION, DIGEST, EXECUTION, REPOSITORY, SETTINGS
from tests.tasks import deploy_scenarios
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT

MARKED = "[quorumshift 0123456789ab r12]"


def validated(given: Any) -> dict[str, Any]:
    return validate_request.handler({"input": given, "execution": EXECUTION}, None)


def started(**more: Any) -> dict[str, Any]:
    revision = {"from": f"{DEFINITION}11", "to": f"{DEFINITION}12", "image": "i"}
    return {**validated({}), "revision": revision, "deployment": {"id": DEPLOYMENT}, **more}


def test_a_request_becomes_the_data_of_the_execution(aws: MemoryAws) -> None:
    state = validated({"image": "v2"})
    assert state["request"]["image"] == "v2"
    assert "source" not in state["request"]
    assert state["execution"] == EXECUTION
    assert state["timing"]["pollSeconds"] == 15
    assert state["timing"]["deadlineSeconds"] == 100 * 60


def test_a_long_deadline_polls_slower_to_stay_within_the_history(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_DEADLINE_MINUTES", str(7200))
    timing = validated({})["timing"]
    assert timing["pollSeconds"] == pace(15, ((432_000, EVENTS_A_LOOK),) * 2) > 15


def test_a_build_counts_for_the_history_as_well(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_POLL_SECONDS", "5")
    monkeypatch.setenv("QUORUMSHIFT_DEADLINE_MINUTES", "208")
    source = {"repository": "owner/name", "commit": "0a1b2c3"}
    paces = [validated(asked)["timing"] for asked in ({}, {"source": source})]
    assert 5 < paces[0]["pollSeconds"] < paces[1]["pollSeconds"]
    assert paces[1]["buildPollSeconds"] == paces[1]["pollSeconds"]


def test_an_invalid_request_is_refused(aws: MemoryAws) -> None:
    with pytest.raises(InvalidRequest, match="cluster: unknown key"):
        validated({"cluster": "prod"})


def test_a_deployment_that_would_pass_its_deadline_is_refused(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would be rolled back after hours, when most users are on green."""
    monkeypatch.setenv("QUORUMSHIFT_ENGINE", "ecs")
    asked = {"deploymentConfig": "linear:10%/10m"}
    assert validated(asked)["request"]["deploymentConfig"] == "linear:10%/10m"
    with pytest.raises(InvalidRequest, match=r"takes 180 minutes .* leaves 95"):
        validated({"deploymentConfig": "linear:10%/20m"})


def test_nothing_new_is_deployed_in_a_freeze(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The clock stands at a Tuesday evening in UTC, when it is Wednesday in Tokyo."""
    monkeypatch.setattr(aws.service.clock, "now", lambda: 1_797_955_200.0)
    wired.cache_clear()
    monkeypatch.setenv("QUORUMSHIFT_FREEZES", "Wed 00:00 - Thu 06:00; 2030-01-01 - 2030-01-02")
    assert "skipped" not in validated({"whenBusy": "skip"})
    monkeypatch.setenv("QUORUMSHIFT_FREEZE_TIME_ZONE", "Asia/Tokyo")
    wired.cache_clear()
    until = r"nothing new is deployed until Thu 2026-12-24 06:00 \(Asia/Tokyo\)"
    assert "skipped" not in validated({"taskDefinition": "previous"})
    for when_busy in ("fail", "replace"):  # so what is under way is not stopped for nothing
        with pytest.raises(DeploymentsFrozen, match=until):
            validated({"image": "v2", "whenBusy": when_busy})
    assert validated({"whenBusy": "skip"})["skipped"].startswith("nothing new is deployed until")
    assert validated({"image": "v2", "overrideFreeze": "a fix"})["request"]["image"] == "v2"


def test_the_same_image_deploys_the_live_revision(aws: MemoryAws) -> None:
    revision = register_task_definition.handler(validated({"image": "v2"}), None)
    assert revision == {
        "from": f"{DEFINITION}11",
        "to": f"{DEFINITION}11",
        "image": f"{REPOSITORY}@{DIGEST}",
        "registered": False,
    }


@pytest.mark.parametrize("image", ["nginx", "nginx:1.27", f"ghcr.io/o/r@{DIGEST}"])
def test_a_serving_image_that_may_not_be_started_is_refused_before_anything_is(
    aws: MemoryAws, image: str
) -> None:
    container = {"name": "app", "image": image}
    revision = {"family": "sample", "status": "ACTIVE", "containerDefinitions": [container]}
    aws.apis["ecs"].answers["describe_task_definition"] = {"taskDefinition": revision}
    with pytest.raises(InvalidRequest, match="image: "):
        register_task_definition.handler(validated({}), None)
    assert aws.description is None, "nothing was started"


def test_an_empty_request_redeploys_the_live_revision(aws: MemoryAws) -> None:
    assert register_task_definition.handler(validated({}), None)["to"] == f"{DEFINITION}11"


def test_a_healthy_cluster_is_verified_and_a_degraded_one_is_not(aws: MemoryAws) -> None:
    assert verify_raft.handler(started(), None)["decision"] == "proceed"
    aws.service.kill("b3")
    with pytest.raises(ClusterUnsafe, match=r"nothing was deployed: .*b3.*tolerance is 0"):
        verify_raft.handler(started(), None)


def test_a_deployment_is_created_once_for_an_execution(aws: MemoryAws) -> None:
    first = create_deployment.handler(started(), None)
    assert first == {"id": DEPLOYMENT, "adopted": False, "scalingSuspended": False}
    assert create_deployment.handler(started(), None)["adopted"]
    other = started(execution={**EXECUTION, "id": "arn:another"})
    with pytest.raises(DeploymentActive, match=DEPLOYMENT):
        create_deployment.handler(other, None)


@pytest.mark.parametrize("ignore", [True, False])
def test_a_deployment_is_created_as_it_was_asked_for(aws: MemoryAws, ignore: bool) -> None:
    given = {
        "deploymentConfig": "CodeDeployDefault.ECSAllAtOnce",
        "description": "new menu",
        **({"taskDefinition": "sample:12", "ignoreAlarms": True} if ignore else {}),
    }
    create_deployment.handler({**started(), "request": validated(given)["request"]}, None)
    (asked,) = aws.apis["codedeploy"].asked("create_deployment")
    assert asked["deploymentConfigName"] == "CodeDeployDefault.ECSAllAtOnce"
    assert "new menu" in asked["description"]
    mark = mark_for(EXECUTION["id"], f"{DEFINITION}12", f"{DEFINITION}11")
    assert read_mark(asked["description"]) == mark
    assert f"{DEFINITION}12" in json.dumps(asked["revision"])
    assert ("overrideAlarmConfiguration" in asked) is ignore


def test_a_deployment_says_that_it_cannot_be_undone(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_IRREVERSIBLE", "True")
    create_deployment.handler({**started(), "request": validated({"image": "v3"})["request"]}, None)
    (asked,) = aws.apis["codedeploy"].asked("create_deployment")
    mark = read_mark(asked["description"])
    assert mark is not None
    assert mark.irreversible


def test_a_deployment_says_that_a_person_must_approve_it(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_APPROVE", "before-handover")
    create_deployment.handler({**started(), "request": validated({"image": "v3"})["request"]}, None)
    (asked,) = aws.apis["codedeploy"].asked("create_deployment")
    mark = read_mark(asked["description"])
    assert mark is not None
    assert mark.approve == ("before-handover",)


def test_a_deployment_whose_service_scales_suspends_that(aws: MemoryAws) -> None:
    aws.scaling.suspended = set()
    assert create_deployment.handler(started(), None)["scalingSuspended"]
    assert "DynamicScalingInSuspended" in aws.scaling.suspended


def test_polls_build_on_each_other(aws: MemoryAws) -> None:
    state = started()
    for polls in (1, 2, 3):
        state["observation"] = json.loads(json.dumps(poll_deployment.handler(state, None)))
        assert state["observation"]["meaning"]["decision"] == "wait"
        assert state["observation"]["waited"] == polls * 15
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    seen = poll_deployment.handler(state, None)
    assert seen["meaning"]["decision"] == "succeeded"


def test_a_failed_hook_is_named_by_the_poll_that_sees_the_end(aws: MemoryAws) -> None:
    said = {"name": "AfterInstall", "passed": False, "reason": "RuntimeError: boom", "evidence": {}}
    aws.evidence.append(json.dumps(said))
    aws.service.rollout = replace(
        aws.service.rollout, progress=Progress.FAILED, ended_by=EndedBy.CHECK
    )
    seen = poll_deployment.handler(started(), None)
    assert seen["meaning"]["decision"] == "failed"
    assert "AfterInstall said no: RuntimeError: boom" in seen["meaning"]["cause"]


def test_a_finished_deployment_leaves_every_vote_locked_and_nothing_else(aws: MemoryAws) -> None:
    aws.service.lock(["arn:b1", "arn:g2"], 120)
    aws.description = MARKED
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    state = started(outcome=None)
    state["outcome"] = verify_outcome.handler(state, None)
    assert aws.service.locked == aws.service.voters() == {"b1", "b2", "b3"}
    notify_succeeded.handler(state, None)
    assert aws.messages[0][0] == "sample: deployed"


def test_a_member_of_the_old_tasks_that_is_left_is_found(aws: MemoryAws) -> None:
    raft = aws.service.raft
    raft.admit("g1", ["b1"])
    with pytest.raises(ClusterUnsafe, match="g1 still is a member"):
        verify_outcome.handler(started(), None)


def test_a_second_stop_changes_nothing(aws: MemoryAws) -> None:
    stopped = {"progress": "stopped"}
    assert stop_deployment.handler(started(), None) == {"wasRunning": True, **stopped}
    assert stop_deployment.handler(started(), None) == {"wasRunning": False, **stopped}
    assert aws.service.deeds == ["stop"]


def test_a_rollback_calls_green_votes_home_and_then_waits_for_its_end(aws: MemoryAws) -> None:
    aws.service.stop(DEPLOYMENT)
    aws.service.raft.admit("g1", ["b1"])
    state = started()
    state["rollback"] = poll_rollback.handler(state, None)
    assert state["rollback"]["decision"] == "handBack"
    assert list(aws.executions) == [f"{DEPLOYMENT}-blue-1"]
    assert poll_rollback.handler(state, None)["decision"] == "wait"
    aws.executions[f"{DEPLOYMENT}-blue-1"] = "SUCCEEDED"
    aws.service.raft.remove("4", ["b1"])
    for address in ("g1", "g2", "g3"):
        aws.service.kill(address)
    state["rollback"] = poll_rollback.handler(state, None)
    assert (state["rollback"]["decision"], state["rollback"]["waited"]) == ("done", 15)
    aws.description = MARKED
    state["observation"] = poll_deployment.handler(state, None)
    state["outcome"] = verify_rollback.handler(state, None)
    assert state["outcome"]["error"] == "StoppedByRequest"
    assert "sample:11 serves all traffic: 3 healthy targets" in state["outcome"]["cause"]
    notify_rolled_back.handler(state, None)
    assert aws.messages[0][0] == "sample: rolled back (StoppedByRequest)"


def test_a_rollback_that_does_not_end_asks_for_a_person(aws: MemoryAws) -> None:
    aws.service.stop(DEPLOYMENT)
    late = {"decision": "wait", "reason": "", "waited": 10**6, "undo": None}
    state = started(rollback={**late, "rollout": None, "cluster": None})
    with pytest.raises(RollbackFailed, match="do not end a task that votes"):
        poll_rollback.handler(state, None)


def failure(error: str, text: str) -> dict[str, Any]:
    return {"Error": error, "Cause": json.dumps({"errorMessage": text, "errorType": error})}


def test_a_failure_before_a_deployment_touched_nothing(aws: MemoryAws) -> None:
    aws.service.lock(["arn:b1"], 120)
    state = {"input": 7, "execution": EXECUTION, "failure": failure("InvalidRequest", "no.")}
    outcome = notify_failed.handler(state, None)
    assert (outcome["error"], outcome["touched"]) == ("InvalidRequest", False)
    assert outcome["cause"] == "no. Nothing was touched."
    assert aws.service.locked == {"b1"}, "it is not this execution's"
    assert aws.messages[0][0] == "sample: failed (InvalidRequest)"


def test_a_failure_leaves_anothers_deployment_alone(aws: MemoryAws) -> None:
    aws.description = MARKED
    aws.service.lock(["arn:b1"], 120)
    state = {"execution": EXECUTION, "failure": failure("DeploymentActive", "d-1 is active")}
    assert not notify_failed.handler(state, None)["touched"]
    assert aws.service.locked == {"b1"}
    assert aws.service.deeds == []


def test_a_deployment_that_nobody_would_follow_is_stopped(aws: MemoryAws) -> None:
    create_deployment.handler(started(), None)
    state = {"execution": EXECUTION, "failure": failure("States.Timeout", "late")}
    outcome = notify_failed.handler(state, None)
    assert outcome["touched"]
    assert f"Deployment {DEPLOYMENT} was still running and is being stopped" in outcome["cause"]
    assert "sample:11 serves all traffic: 3 healthy targets" in outcome["cause"]
    assert aws.service.deeds == ["stop"]


@pytest.mark.parametrize("error", ["States.Timeout", "Lambda.Unknown", "Transient"])
def test_a_deployment_that_may_still_come_is_waited_for(aws: MemoryAws, error: str) -> None:
    create_deployment.handler(started(), None)
    aws.listed_later(40)
    state = {"verification": {}, "execution": EXECUTION, "failure": failure(error, "late")}
    outcome = notify_failed.handler(state, None)
    assert outcome["touched"]
    assert "Nothing was touched" not in outcome["cause"]
    assert aws.service.deeds == ["stop"]


def test_after_a_refusal_nothing_waits_for_a_deployment(aws: MemoryAws) -> None:
    now = aws.service.clock.now()
    refused = failure("DeploymentRefused", "no such configuration")
    state = {"verification": {}, "execution": EXECUTION, "failure": refused}
    assert "Nothing was touched" in notify_failed.handler(state, None)["cause"]
    assert aws.service.clock.now() == now


def test_the_cause_says_what_failed_and_that_nobody_was_told(aws: MemoryAws) -> None:
    aws.apis["codedeploy"].answers["list_deployments"] = refusal("AccessDenied", status=403)
    aws.apis["sns"].answers["publish"] = refusal("NotFoundException", status=404)
    state = {"execution": EXECUTION, "failure": failure("InvalidRequest", "no")}
    cause = notify_failed.handler(state, None)["cause"]
    assert "no. This could not be done: ClientError" in cause
    assert "Whether a deployment was started is not known" in cause
    assert "Nobody was told" in cause


def test_a_snapshot_is_saved_only_for_a_service_that_has_a_bucket(
    aws: MemoryAws, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "snapshot" not in validated({})
    monkeypatch.setenv("QUORUMSHIFT_SNAPSHOTS", "sample-snapshots")
    wired.cache_clear()
    assert validated({})["snapshot"] is True
    assert "snapshot" not in validated({"taskDefinition": "previous", "skipSnapshot": True})


def test_baking_and_the_analysis_use_up_the_deadline_too(aws: MemoryAws) -> None:
    checks = (OwnCheck("paid", holds="green.n > 0"),)
    wired().settings = replace(SETTINGS, engine="ecs", bake_minutes=30, checks=checks)
    with pytest.raises(InvalidRequest, match=f"leaves {95 - 30 - analysis_minutes(checks)}"):
        validated({"deploymentConfig": "linear:10%/20m"})


def test_a_request_that_builds_and_stops_nothing_pays_for_neither(aws: MemoryAws) -> None:
    for minutes in range(7200, 7210):  # so that rounding hides nothing
        wired().settings = replace(SETTINGS, deadline_minutes=minutes)
        assert validated({})["timing"]["pollSeconds"] == pace(
            15, ((minutes * 60, EVENTS_A_LOOK),) * 2
        )


def test_a_request_may_give_way_to_what_is_under_way(aws: MemoryAws) -> None:
    aws.description = MARKED
    assert validated({"whenBusy": "skip"})["skipped"] == "deployment d-1 was under way"


def test_an_old_revision_is_deployed_unless_an_irreversible_one_came_after_it(
    aws: MemoryAws,
) -> None:
    old = aws.apis["ecs"].answers["describe_task_definition"]["taskDefinition"]
    old["taskDefinitionArn"] = f"{DEFINITION}9"
    state = validated({"taskDefinition": "sample:9"})
    found = register_task_definition.handler(state, None)
    assert (found["to"], found["registered"]) == (f"{DEFINITION}9", False)
    aws.description = "[quorumshift 0123456789ab r11 one-way]"
    aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
    with pytest.raises(InvalidRequest, match="sample:11 was irreversible"):
        register_task_definition.handler(state, None)


@pytest.mark.parametrize(
    ("lost", "seen"), [(["b3"], "tolerance is 0"), (["b1", "b2", "b3"], "did not settle")]
)
def test_an_unhealthy_cluster_is_put_down_to_the_deployment_under_way(
    aws: MemoryAws, lost: list[str], seen: str
) -> None:
    wired().settings = replace(SETTINGS, policy=replace(SETTINGS.policy, settle_deadline_seconds=1))
    aws.description = MARKED
    for node in aws.service.cluster.voters():
        node.up = node.address not in lost
    with pytest.raises(DeploymentActive, match=f"d-1 is under way and moves the votes: .*{seen}"):
        verify_raft.handler(started(), None)


def test_a_poll_prints_metrics_only_of_what_it_has_seen(
    aws: MemoryAws, capsys: pytest.CaptureFixture[str]
) -> None:
    poll_deployment.handler(started(), None)
    assert "_aws" in json.loads(capsys.readouterr().out)
    aws.apis["codedeploy"].answers["get_deployment"] = Transient("down")
    poll_deployment.handler(started(), None)
    assert capsys.readouterr().out == "down\n"


@pytest.mark.parametrize(("task", "serves"), [(verify_outcome, 12), (verify_rollback, 11)])
def test_an_outcome_has_the_checks_the_cluster_and_who_serves(
    aws: MemoryAws, task: Any, serves: int
) -> None:
    state = (
        deploy_scenarios.ended(aws, Progress.SUCCEEDED)
        if task is verify_outcome
        else deploy_scenarios.rolled_back(aws)
    )
    check = HookResult("AfterInstall", True, "green is well")
    evidence().write(DEPLOYMENT, check)
    outcome = task.handler(state, None)
    assert (outcome["checks"], outcome["cluster"]["decision"]) == ([to_json(check)], "proceed")
    assert outcome["serving"] == f"sample:{serves} serves all traffic: 3 healthy targets"
    assert outcome["serving"] in outcome["message"]


@pytest.mark.parametrize(
    ("known", "deeds"), [({"deployment": {"id": DEPLOYMENT}}, ["stop"]), ({"verification": {}}, [])]
)
def test_what_aws_does_not_list_is_stopped_only_if_the_execution_knows_it(
    aws: MemoryAws, known: dict[str, Any], deeds: list[str]
) -> None:
    state = {**known, "execution": EXECUTION, "failure": failure("States.Timeout", "late")}
    assert notify_failed.handler(state, None)["touched"] is bool(deeds)
    assert aws.service.deeds == deeds
