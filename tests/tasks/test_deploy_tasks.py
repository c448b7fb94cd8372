"""The states of ``deploy``, one at a time. ``tests/workflows`` has whole runs."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from quorumshift.config.checks import OwnCheck, analysis_minutes
from quorumshift.domain.deployment.budgets import EVENTS_PER_POLL, pace
from quorumshift.domain.deployment.marks import mark_for, read_mark
from quorumshift.domain.errors import (
    ClusterUnsafe,
    ClusterUnsettled,
    DeploymentActive,
    DeploymentsFrozen,
    InvalidRequest,
    Transient,
)
from quorumshift.names import HOOKS, Names
from quorumshift.usecases.recovering import Snapshots
from tasks.wiring import wiring
from tests.adapters.aws.api import refusal
from tests.crash.scripted import B1, B2, B3, BLUE, DENIED, DEPLOYMENT, G1, IMAGE
from tests.crash.source import SOURCE
from tests.sample import DEFINITION, DIGEST, EXECUTION, REPOSITORY
from tests.tasks.conftest import BY_ECS
from tests.usecases.recovery import MemorySnapshots

OLD, NEW = f"{DEFINITION}11", f"{DEFINITION}12"


def register(world, **request):
    world.validate(**request)
    return world.enter("RegisterTaskDefinition")


def revision_is(world, *containers, status="ACTIVE"):
    revision = {"taskDefinitionArn": OLD, "family": "sample", "status": status}
    revision["containerDefinitions"] = [*containers]
    world.answer("ecs.describe_task_definition", {"taskDefinition": revision})


def test_a_long_deadline_polls_slower_to_stay_within_the_history(world):
    for minutes in range(7200, 7210):  # so that rounding hides nothing
        world.configure(deadline_minutes=minutes)
        timing = world.validate()["timing"]
        assert timing["pollSeconds"] == pace(30, ((minutes * 60, EVENTS_PER_POLL),) * 2) > 30


def test_a_build_counts_for_the_history_as_well(world):
    world.configure(poll_seconds=5, deadline_minutes=208)
    plain, built = (world.validate(**asked)["timing"] for asked in ({}, {"source": SOURCE}))
    assert 5 < plain["pollSeconds"] < built["pollSeconds"] == built["buildPollSeconds"]


@BY_ECS
def test_a_deployment_that_would_pass_its_deadline_is_refused(world):
    """It would be rolled back after hours, when most users are on green."""
    world.configure(deadline_minutes=100)
    world.validate(deploymentConfig="linear:10%/10m")
    with pytest.raises(InvalidRequest, match=r"180 minutes, .* 95"):
        world.validate(deploymentConfig="linear:10%/20m")
    checks = (OwnCheck("paid", holds="green.n > 0"),)
    world.configure(bake_minutes=30, checks=checks)
    with pytest.raises(InvalidRequest, match=f" {95 - 30 - analysis_minutes(checks)}"):
        world.validate(deploymentConfig="linear:10%/10m")


def test_nothing_new_is_deployed_in_a_freeze(world):
    """It is Friday, 08:00 in UTC and 17:00 in Tokyo."""
    world.configure(freezes="Fri 16:00 - Sat 06:00; 2030-01-01 - 2030-01-02")
    assert "skipped" not in world.validate(whenBusy="skip")
    world.configure(freeze_time_zone="Asia/Tokyo")
    for when_busy in ("fail", "replace"):  # so what is under way is not stopped for nothing
        with pytest.raises(DeploymentsFrozen, match="2027-01-16 06:00"):
            world.validate(image="v2", whenBusy=when_busy)
    assert "skipped" in world.validate(whenBusy="skip")
    assert "skipped" not in world.validate(taskDefinition="previous")
    assert "skipped" not in world.validate(image="v2", overrideFreeze="a fix")


@pytest.mark.parametrize("asked", [{}, {"image": "v2"}])
def test_the_image_that_serves_deploys_the_live_revision(world, asked):
    image = f"{REPOSITORY}@{DIGEST}"
    assert register(world, **asked) == {"from": OLD, "to": OLD, "image": image, "registered": False}


def test_another_image_is_registered_once(world):
    found = [register(world, image=IMAGE) for _ in range(2)]
    assert [(one["to"], one["registered"]) for one in found] == [(NEW, True), (NEW, False)]


@pytest.mark.parametrize("image", ["nginx", "nginx:1.27", f"ghcr.io/o/r@{DIGEST}"])
def test_a_serving_image_from_elsewhere_is_refused(world, image):
    revision_is(world, {"name": "app", "image": image})
    with pytest.raises(InvalidRequest, match="image"):
        register(world)


@pytest.mark.parametrize("asked", [{}, {"image": "v2"}, {"taskDefinition": "sample:11"}])
@pytest.mark.parametrize(
    ("settings", "name", "value"),
    [
        ({"dialect": "snaketron"}, "SNAKETRON_RAFT_PROMOTION", "orchestrated"),
        ({"raft_waits_with": "JOIN=when=told"}, "JOIN", "when=told"),
    ],
)
def test_a_revision_whose_nodes_would_vote_by_themselves_is_refused(
    world, asked, settings, name, value
):
    world.configure(**settings)
    container = {"name": "app", "image": f"{REPOSITORY}@{DIGEST}"}
    waits = {"environment": [{"name": name, "value": value}]}
    for wrong in ({"image": "to-be-copied"}, {"environment": [{"name": name, "value": "hunter2"}]}):
        revision_is(world, {"name": "sidecar", **waits}, container | wrong)
        with pytest.raises(InvalidRequest, match=f"{name}={value}") as caught:
            register(world, **asked)
        assert "hunter2" not in str(caught.value)
    revision_is(world, container | waits)
    assert register(world, **asked)["to"] == OLD


@pytest.mark.parametrize("irreversible", [False, True])
def test_an_old_revision_is_deployed_unless_an_irreversible_one_came_after_it(world, irreversible):
    world.configure(irreversible=irreversible)
    world.deploy()
    world.succeed()
    world.service.primary = world.deployment.green
    if irreversible:
        with pytest.raises(InvalidRequest, match="irreversible"):
            register(world, taskDefinition="sample:11")
    else:
        assert register(world, taskDefinition="sample:11")["to"] == OLD


def lag(world):
    cluster = world.cluster
    cluster.log += [*[("key", "value")] * 50_000, cluster.config()]
    cluster.nodes["1"].applied = cluster.nodes["2"].applied = len(cluster.log)


@pytest.mark.parametrize(
    "spoil",
    [
        pytest.param(lambda w: w.lose(*BLUE), id="no-task"),
        pytest.param(lambda w: w.lose(B3), id="no-tolerance"),
        pytest.param(lambda w: w.lose(B2, B3), id="no-quorum"),
        pytest.param(lambda w: w.silence(*BLUE), id="nobody-answers"),
        pytest.param(
            lambda w: vars(w.cluster).update(leader=None, _election_at=1e10), id="no-leader"
        ),
        pytest.param(lag, id="a-voter-far-behind"),
        pytest.param(lambda w: w.raft.remove("3", BLUE), id="too-few-voters"),
    ],
)
def test_only_a_healthy_cluster_is_verified(world, spoil):
    world.validate()
    found = world.enter("VerifyRaft")
    assert found["decision"] == "proceed"
    assert found["evidence"]["voters"] == [*BLUE]
    spoil(world)
    with pytest.raises((ClusterUnsafe, ClusterUnsettled)):
        world.enter("VerifyRaft")


@pytest.mark.parametrize("silent", [(B3,), BLUE])
def test_an_unhealthy_cluster_is_put_down_to_the_deployment_under_way(world, silent):
    world.deploy()
    world.silence(*silent)
    with pytest.raises(DeploymentActive, match=DEPLOYMENT):
        world.enter("VerifyRaft")


@pytest.mark.parametrize("ignore", [True, False])
def test_a_deployment_is_created_once_and_as_it_was_asked_for(world, ignore):
    shape = "CodeDeployDefault.ECSAllAtOnce"
    more = {"taskDefinition": "sample:11", "ignoreAlarms": True} if ignore else {"image": IMAGE}
    to = register(world, deploymentConfig=shape, description="new menu", **more)["to"]
    created = {"id": DEPLOYMENT, "adopted": False, "scalingSuspended": True}
    assert world.enter("CreateDeployment") == created
    assert world.enter("CreateDeployment")["adopted"]
    (asked,) = world.asked("create_deployment")
    assert asked["deploymentConfigName"] == shape
    assert world.deployment.revision == to
    assert asked["description"].startswith("new menu")
    assert read_mark(asked["description"]) == mark_for(EXECUTION["id"], to, OLD)
    assert world.deployment.ignores_alarms is ignore


def test_no_deployment_is_created_while_an_earlier_one_moves_votes(world):
    register(world)
    world.machines.start("handover", "d-0-blue-1", "{}")
    with pytest.raises(DeploymentActive):
        world.enter("CreateDeployment")


def test_the_mark_has_what_the_service_requires(world):
    world.configure(irreversible=True, approve=("before-handover",))
    world.deploy("BeforeInstall")
    mark = read_mark(world.deployment.description)
    assert mark.irreversible is True
    assert mark.approve == ("before-handover",)


def test_only_the_configured_cluster_service_and_group_are_addressed(world):
    """An account has others, which may be listed first. The world answers no such list."""
    world.configure(cluster="c", service="s", application="a", deployment_group="g")
    register(world, image=IMAGE)
    for state in ("VerifyRaft", "CreateDeployment", "PollDeployment"):
        world.enter(state)
    ours = {"cluster": "c", "services": ["s"], "serviceName": "s", "ResourceId": "service/c/s"}
    ours |= {"applicationName": "a", "deploymentGroupName": "g"}
    for key, name in ours.items():
        assert {str(given[key]) for _, given in world.made if key in given} == {str(name)}


def test_a_poll_prints_metrics_only_of_what_it_has_seen(world, capsys):
    world.deploy()
    world.enter("PollDeployment")
    assert "_aws" in json.loads(capsys.readouterr().out)
    world.answer("codedeploy.get_deployment", Transient("down"))
    world.enter("PollDeployment")
    logged = json.loads(capsys.readouterr().out)
    assert logged.keys() == {"level", "message", "execution", "deployment"}
    assert logged["message"] == "Could not poll the deployment: down"


def test_a_second_stop_changes_nothing(world):
    world.deploy()
    assert [world.enter("StopDeployment")["wasRunning"] for _ in range(2)] == [True, False]
    assert world.deployment.status == "Stopped"
    assert len(world.asked("stop_deployment")) == 1


def test_a_member_that_outlives_its_task_is_found(world):
    world.deploy()
    world.admit(G1)
    world.succeed()
    with pytest.raises(ClusterUnsafe, match=G1):
        world.enter("VerifyOutcome")


def failed(world, error, **known):
    """What ``NotifyFailed`` makes of an execution that knows no more than this."""
    failure = {"Error": error, "Cause": json.dumps({"errorMessage": "so it is"})}
    return world.call("NotifyFailed", {"execution": EXECUTION, "failure": failure, **known})


def test_a_failure_leaves_the_deployment_of_another_execution_alone(world):
    world.engine.create("[quorumshift ffffffffffff r12]", OLD, ignores_alarms=False)
    world.lock(B1)
    assert not failed(world, "DeploymentActive")["touched"]
    assert world.locked == {B1}
    assert world.deployment.stopped is False


@pytest.mark.parametrize(
    ("error", "stops"),
    [
        ("States.Timeout", True),
        ("Lambda.Unknown", True),
        ("Transient", True),
        ("DeploymentRefused", False),
    ],
)
def test_a_deployment_that_may_still_appear_is_waited_for_and_stopped(world, error, stops):
    world.deploy()
    world.hub.after(40, world.answer("codedeploy.list_deployments", {"deployments": []}))
    assert failed(world, error, verification={})["touched"] is world.deployment.stopped is stops


def test_what_aws_does_not_list_is_stopped_if_the_execution_knows_it(world):
    world.deploy()
    world.answer("codedeploy.list_deployments", {"deployments": []})
    assert not failed(world, "States.Timeout", verification={})["touched"]
    assert failed(world, "States.Timeout", deployment={"id": DEPLOYMENT})["touched"]
    assert world.deployment.stopped


def test_the_cause_names_all_that_failed_after_it(world):
    world.answer("codedeploy.list_deployments", DENIED)
    world.answer("sns.publish", refusal("NotFoundException", status=404))
    cause = failed(world, "InvalidRequest")["cause"]
    assert all(part in cause for part in ("so it is", "AccessDenied", "NotFoundException"))


@pytest.fixture
def saved(world):
    """The bucket. A snapshot says whose it is, and how long it may take."""
    world.configure(snapshots="kept")
    nodes = SimpleNamespace(snapshot=lambda address, seconds: [f"{address} {seconds:g}".encode()])
    w, bucket = wiring(), MemorySnapshots()
    w.snapshots = Snapshots(w.observer, nodes, bucket, w.policy)
    return bucket.saved


@pytest.mark.parametrize(("asked", "whose"), [({}, B1), ({"address": B3}, B3)])
def test_the_leader_or_the_named_voter_is_saved_with_time_to_clean_up(world, saved, asked, whose):
    result = world.call("SaveSnapshot", {"execution": EXECUTION, **asked}, seconds=900)
    data = f"{whose} 870".encode()
    assert result == {"location": "2026-11-22/one.db", "bytes": len(data)}
    assert saved == {result["location"]: data}


@pytest.mark.parametrize("asked", [{}, {"address": G1}])
def test_nobody_else_is_saved_instead(world, saved, asked):
    world.lose(B1)
    with pytest.raises(Transient):
        world.call("SaveSnapshot", {"execution": EXECUTION, **asked}, seconds=900)
    assert saved == {}


def test_without_a_commit_nothing_is_built(world):
    world.validate()
    with pytest.raises(InvalidRequest, match="source"):
        world.enter("StartBuild")


def test_the_appspec_names_the_function_of_every_hook(world):
    register(world)
    world.enter("CreateDeployment")
    (asked,) = world.asked("create_deployment")
    hooks = json.loads(asked["revision"]["appSpecContent"]["content"])["Hooks"]
    assert hooks == [{hook: Names("sample").function(hook)} for hook in HOOKS]
