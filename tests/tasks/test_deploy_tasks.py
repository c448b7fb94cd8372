"""Tests the handlers of the ``deploy`` state machine, one at a time.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``). ``tests/workflows`` tests
complete executions.

The service runs revision 11, whose image is ``DIGEST`` (tagged ``v2``), and ``BLUE_1`` leads.
``IMAGE`` is a new image. ``HAD_DEPLOYMENT`` is whether a cleanup found a deployment of its
execution.
"""

import json
import re
from types import SimpleNamespace

import pytest

from quorumshift.config.checks import OwnCheck, compute_metric_wait_minutes
from quorumshift.domain.deployment.budgets import EVENTS_PER_POLL, choose_poll_seconds
from quorumshift.domain.deployment.metadata import build_metadata, parse_metadata
from quorumshift.domain.errors import (
    ClusterUnsafe,
    ClusterUnsettled,
    DeploymentActive,
    DeploymentsFrozen,
    InvalidRequest,
    Transient,
)
from quorumshift.names import HOOKS, Names
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.wiring.backups import BackupWiring
from tasks.wiring import wiring
from tests.adapters.aws.api import make_client_error
from tests.crash.scripted import (
    ACCESS_DENIED,
    BLUE,
    BLUE_1,
    BLUE_2,
    BLUE_3,
    DEPLOYMENT,
    GREEN_1,
    HAD_DEPLOYMENT,
    IMAGE,
)
from tests.crash.source import SOURCE
from tests.sample import DEFINITION, DIGEST, EXECUTION, REPOSITORY
from tests.tasks.conftest import ECS_ENGINE
from tests.tasks.stubs import stub_revision
from tests.usecases.memory_recovery import MemorySnapshots

AFTER_VERIFY_RAFT = {"verification": {}}
OLD_REVISION, NEW_REVISION = f"{DEFINITION}11", f"{DEFINITION}12"


def register_revision(world, **request):
    world.validate_request(**request)
    return world.run_state("RegisterTaskDefinition")


def test_a_long_deadline_slows_polling_to_stay_within_the_step_functions_history_limit(world):
    """The deadline is five days, and applies to both the deployment and its rollback. The
    configured interval is 30 seconds."""
    for minutes in range(7200, 7210):  # so that rounding hides nothing
        world.configure(deadline_minutes=minutes)
        timing = world.validate_request()["timing"]
        assert (
            timing["pollSeconds"]
            == choose_poll_seconds(30, ((minutes * 60, EVENTS_PER_POLL),) * 2)
            > 30
        )


def test_building_from_source_slows_polling_further_to_stay_within_the_history_limit(world):
    """At 208 minutes, polling every 5 seconds already needs too many Step Functions events."""
    world.configure(poll_seconds=5, deadline_minutes=208)
    without_build, with_build = (
        world.validate_request(**fields)["timing"] for fields in ({}, {"source": SOURCE})
    )
    assert (
        5
        < without_build["pollSeconds"]
        < with_build["pollSeconds"]
        == with_build["buildPollSeconds"]
    )


@ECS_ENGINE
def test_a_traffic_shift_that_would_outlast_the_deadline_is_rejected(world):
    """Nine 20-minute steps take 180 minutes. The deadline leaves 95, less the bake time and the
    time for metric checks."""
    world.configure(deadline_minutes=100)
    world.validate_request(deploymentConfig="linear:10%/10m")  # 90 minutes fit, so no error
    with pytest.raises(InvalidRequest, match=r"180 minutes, .* 95"):
        world.validate_request(deploymentConfig="linear:10%/20m")
    checks = (OwnCheck("paid", holds="green.n > 0"),)
    world.configure(bake_minutes=30, checks=checks)
    with pytest.raises(InvalidRequest, match=f" {95 - 30 - compute_metric_wait_minutes(checks)}"):
        world.validate_request(deploymentConfig="linear:10%/10m")


def test_a_freeze_blocks_new_versions_but_allows_rollbacks_and_overrides(world):
    """The simulated time is Friday 08:00 UTC, which is 17:00 in Tokyo."""
    world.configure(freezes="Fri 16:00 - Sat 06:00; 2030-01-01 - 2030-01-02")
    # `whenBusy` says what to do if the service is busy: "skip" the request, "fail", or "replace"
    # the active deployment. In a freeze, "skip" returns a `skipped` key, and the others raise. A
    # result without that key means that the request proceeds, as here: in UTC, it isn't 16:00 yet.
    assert "skipped" not in world.validate_request(whenBusy="skip")
    world.configure(freeze_time_zone="Asia/Tokyo")
    for when_busy in ("fail", "replace"):  # "replace" must fail before it stops anything
        # The error gives the freeze's end. The simulated Friday is 2027-01-15.
        with pytest.raises(DeploymentsFrozen, match="2027-01-16 06:00"):
            world.validate_request(image="v2", whenBusy=when_busy)
    assert "skipped" in world.validate_request(whenBusy="skip")
    assert "skipped" not in world.validate_request(taskDefinition="previous")  # a rollback
    assert "skipped" not in world.validate_request(image="v2", overrideFreeze="a fix")


@pytest.mark.parametrize(
    "fields", [{}, {"image": "v2"}], ids=["no image", "tag of the running image"]
)
def test_requesting_the_running_image_reuses_the_running_revision(world, fields):
    image = f"{REPOSITORY}@{DIGEST}"
    assert register_revision(world, **fields) == {
        "from": OLD_REVISION,
        "to": OLD_REVISION,
        "image": image,
        "registered": False,
    }


def test_requesting_a_new_image_twice_registers_one_revision(world):
    results = [register_revision(world, image=IMAGE) for _ in range(2)]
    assert [(result["to"], result["registered"]) for result in results] == [
        (NEW_REVISION, True),
        (NEW_REVISION, False),
    ]


@pytest.mark.parametrize("image", ["nginx", "nginx:1.27", f"ghcr.io/o/r@{DIGEST}"])
def test_redeploying_an_image_from_outside_the_configured_repository_is_rejected(world, image):
    stub_revision(world, {"name": "app", "image": image})
    with pytest.raises(InvalidRequest, match="image"):
        register_revision(world)


@pytest.mark.parametrize("fields", [{}, {"image": "v2"}, {"taskDefinition": "sample:11"}])
@pytest.mark.parametrize(
    ("settings", "name", "value"),
    [
        ({"dialect": "snaketron"}, "SNAKETRON_RAFT_PROMOTION", "orchestrated"),
        ({"raft_waits_with": "JOIN=when=told"}, "JOIN", "when=told"),
    ],
)
def test_a_revision_is_rejected_unless_its_app_container_waits_to_be_promoted(
    world, fields, settings, name, value
):
    """Without this variable, new nodes would make themselves voters. Setting it on a sidecar
    doesn't count, and the error mustn't reveal a wrong value, which could be a secret."""
    world.configure(**settings)
    container = {"name": "app", "image": f"{REPOSITORY}@{DIGEST}"}
    with_variable = {"environment": [{"name": name, "value": value}]}
    for wrong in ({"image": "to-be-copied"}, {"environment": [{"name": name, "value": "hunter2"}]}):
        stub_revision(world, {"name": "sidecar", **with_variable}, container | wrong)
        with pytest.raises(InvalidRequest, match=f"{name}={value}") as caught:
            register_revision(world, **fields)
        assert "hunter2" not in str(caught.value)
    stub_revision(world, container | with_variable)
    assert register_revision(world, **fields)["to"] == OLD_REVISION


@pytest.mark.parametrize("irreversible", [False, True])
def test_an_old_revision_is_deployed_unless_an_irreversible_one_came_after_it(world, irreversible):
    world.configure(irreversible=irreversible)
    world.deploy_until_last_hook()
    world.mark_deployment_succeeded()
    world.service.primary = world.deployment.green
    if irreversible:
        with pytest.raises(InvalidRequest, match="irreversible"):
            register_revision(world, taskDefinition="sample:11")
    else:
        assert register_revision(world, taskDefinition="sample:11")["to"] == OLD_REVISION


def remove_leader_for_good(world):
    vars(world.cluster).update(leader=None, _election_at=1e10)


def make_third_voter_lag(world):
    cluster = world.cluster
    cluster.log += [*[("key", "value")] * 50_000, cluster.config()]
    cluster.nodes["1"].applied = cluster.nodes["2"].applied = len(cluster.log)


@pytest.mark.parametrize(
    "break_cluster",
    [
        pytest.param(lambda world: world.lose(*BLUE), id="no-task"),
        pytest.param(lambda world: world.lose(BLUE_3), id="no-tolerance"),
        pytest.param(lambda world: world.lose(BLUE_2, BLUE_3), id="no-quorum"),
        pytest.param(lambda world: world.make_unresponsive(*BLUE), id="nobody-answers"),
        pytest.param(remove_leader_for_good, id="no-leader"),
        pytest.param(make_third_voter_lag, id="a-voter-far-behind"),
        pytest.param(lambda world: world.raft.remove("3", BLUE), id="too-few-voters"),
    ],
)
def test_verify_raft_passes_a_healthy_cluster_and_rejects_an_unhealthy_one(world, break_cluster):
    world.validate_request()
    result = world.run_state("VerifyRaft")
    assert result["decision"] == "proceed"
    assert result["evidence"]["voters"] == [*BLUE]
    break_cluster(world)
    with pytest.raises((ClusterUnsafe, ClusterUnsettled)):
        world.run_state("VerifyRaft")


@pytest.mark.parametrize("unresponsive", [(BLUE_3,), BLUE], ids=["one node", "all nodes"])
def test_verify_raft_reports_the_active_deployment_instead_of_unresponsive_nodes(
    world, unresponsive
):
    world.deploy_until_last_hook()
    world.make_unresponsive(*unresponsive)
    with pytest.raises(DeploymentActive, match=DEPLOYMENT):
        world.run_state("VerifyRaft")


@pytest.mark.parametrize("ignore_alarms", [True, False])
def test_create_deployment_applies_the_request_and_a_retry_adopts_the_same_deployment(
    world, ignore_alarms
):
    """The *mark* in the description identifies the execution and its two revisions."""
    config_name = "CodeDeployDefault.ECSAllAtOnce"
    fields = (
        {"taskDefinition": "sample:11", "ignoreAlarms": True} if ignore_alarms else {"image": IMAGE}
    )
    revision = register_revision(
        world, deploymentConfig=config_name, description="new menu", **fields
    )["to"]
    created = {"id": DEPLOYMENT, "adopted": False, "scalingSuspended": True}
    assert world.run_state("CreateDeployment") == created
    assert world.run_state("CreateDeployment")["adopted"]
    (call,) = world.list_calls("create_deployment")
    assert call["deploymentConfigName"] == config_name
    assert world.deployment.revision == revision
    assert call["description"].startswith("new menu")
    metadata = build_metadata(EXECUTION["id"], revision, OLD_REVISION)
    expected = metadata if ignore_alarms else metadata.leave_alarms_to_poll()
    assert parse_metadata(call["description"]) == expected


def test_no_deployment_is_created_while_an_earlier_one_moves_votes(world):
    register_revision(world)
    world.machines.start("handover", "d-0-blue-1", "{}")  # deployment d-0's reverse handover
    with pytest.raises(DeploymentActive):
        world.run_state("CreateDeployment")


def test_the_deployments_description_records_the_irreversible_and_approval_settings(world):
    world.configure(irreversible=True, approve=("before-handover",))
    world.deploy(until_hook="BeforeInstall")
    mark = parse_metadata(world.deployment.description)
    assert mark.irreversible is True
    assert mark.approve == ("before-handover",)


def test_aws_calls_use_only_the_configured_cluster_service_and_deployment_group(world):
    """An account can contain other services, so the handlers must never pick one from a list."""
    world.configure(cluster="c", service="s", application="a", deployment_group="g")
    register_revision(world, image=IMAGE)
    for state in ("VerifyRaft", "CreateDeployment", "PollDeployment"):
        world.run_state(state)
    expected = {"cluster": "c", "services": ["s"], "serviceName": "s", "ResourceId": "service/c/s"}
    expected |= {"applicationName": "a", "deploymentGroupName": "g"}
    for key, name in expected.items():
        assert {str(arguments[key]) for _, arguments in world.aws_calls if key in arguments} == {
            str(name)
        }


def test_a_failed_poll_logs_the_error_and_emits_no_metrics(world, capsys):
    """``_aws`` identifies a line in CloudWatch's embedded metric format."""
    world.deploy_until_last_hook()
    world.run_state("PollDeployment")
    assert "_aws" in json.loads(capsys.readouterr().out)
    world.answer("codedeploy.get_deployment", Transient("down"))
    world.run_state("PollDeployment")
    logged = json.loads(capsys.readouterr().out)
    assert logged.keys() == {"level", "message", "execution", "deployment"}
    assert logged["message"] == "Could not poll the deployment: down"


def test_stopping_a_deployment_twice_calls_codedeploy_once(world):
    world.deploy_until_last_hook()
    assert [world.run_state("StopDeployment")["wasRunning"] for _ in range(2)] == [True, False]
    assert world.deployment.status == "Stopped"
    assert len(world.list_calls("stop_deployment")) == 1


def test_verify_outcome_fails_if_a_member_is_not_one_of_the_serving_tasks(world):
    """GREEN_1 has joined the cluster, but the blue tasks are still the ones that serve."""
    world.deploy_until_last_hook()
    world.add_members(GREEN_1)
    world.mark_deployment_succeeded()
    with pytest.raises(ClusterUnsafe, match=GREEN_1):
        world.run_state("VerifyOutcome")


def run_notify_failed(world, error, **execution_data):
    """Run ``NotifyFailed`` for an execution that failed with ``error``."""
    failure = {"Error": error, "Cause": json.dumps({"errorMessage": "the original error"})}
    return world.call(
        "NotifyFailed", {"execution": EXECUTION, "failure": failure, **execution_data}
    )


def test_a_failure_leaves_the_deployment_of_another_execution_alone(world):
    other_executions_description = "[quorumshift ffffffffffff r12]"
    world.engine.create(other_executions_description, OLD_REVISION, ignores_alarms=False)
    world.lock(BLUE_1)
    assert not run_notify_failed(world, "DeploymentActive")[HAD_DEPLOYMENT]
    assert world.locked == {BLUE_1}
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
def test_after_an_ambiguous_error_cleanup_waits_for_the_deployment_and_stops_it(
    world, error, stops
):
    """CodeDeploy lists the deployment 40 seconds late. ``DeploymentRefused`` means that none was
    created, so there is nothing to wait for."""
    world.deploy_until_last_hook()
    restore = world.answer("codedeploy.list_deployments", {"deployments": []})
    world.after_seconds(40, restore)
    assert run_notify_failed(world, error, **AFTER_VERIFY_RAFT)[HAD_DEPLOYMENT] is stops
    assert world.deployment.stopped is stops


def test_cleanup_stops_an_unlisted_deployment_only_if_the_execution_has_its_id(world):
    world.deploy_until_last_hook()
    world.answer("codedeploy.list_deployments", {"deployments": []})
    assert not run_notify_failed(world, "States.Timeout", **AFTER_VERIFY_RAFT)[HAD_DEPLOYMENT]
    assert run_notify_failed(world, "States.Timeout", deployment={"id": DEPLOYMENT})[HAD_DEPLOYMENT]
    assert world.deployment.stopped


def test_the_cause_includes_the_original_error_and_each_error_during_cleanup(world):
    world.answer("codedeploy.list_deployments", ACCESS_DENIED)
    world.answer("sns.publish", make_client_error("NotFoundException", status=404))
    cause = run_notify_failed(world, "InvalidRequest")["cause"]
    assert all(
        part in cause for part in ("the original error", "AccessDenied", "NotFoundException")
    )


@pytest.fixture
def saved_snapshots(world):
    """The bucket's contents. Each fake snapshot contains its node's address and its timeout."""
    world.configure(snapshots="kept")
    nodes = SimpleNamespace(snapshot=lambda address, seconds: [f"{address} {seconds:g}".encode()])
    services = wiring()
    bucket = MemorySnapshots()
    services.job(BackupWiring).snapshots = SnapshotSaver(
        services.observer, nodes, bucket, services.policy
    )
    return bucket.saved


@pytest.mark.parametrize(
    ("fields", "address"),
    [
        pytest.param({}, BLUE_1, id="leader by default"),
        pytest.param({"address": BLUE_3}, BLUE_3, id="requested voter"),
    ],
)
def test_a_snapshot_comes_from_the_requested_voter_or_else_the_leader(
    world, saved_snapshots, fields, address
):
    """Its timeout is 870 of the function's 900 seconds, which leaves time to clean up."""
    result = world.call("SaveSnapshot", {"execution": EXECUTION, **fields}, lambda_timeout=900)
    data = f"{address} 870".encode()
    # The key has `EXECUTION`'s name, and the current time instead of its start time.
    assert re.fullmatch(r"2027-01-15/one\.20270115T\d{6}Z\.db", result["location"])
    assert result["bytes"] == len(data)
    assert saved_snapshots == {result["location"]: data}


@pytest.mark.parametrize(
    "fields",
    [{}, {"address": GREEN_1}],
    ids=["the leader is lost", "the requested node is not a voter"],
)
def test_a_snapshot_fails_instead_of_falling_back_to_another_node(world, saved_snapshots, fields):
    world.lose(BLUE_1)
    with pytest.raises(Transient):
        world.call("SaveSnapshot", {"execution": EXECUTION, **fields}, lambda_timeout=900)
    assert saved_snapshots == {}


def test_start_build_rejects_a_request_without_a_source_commit(world):
    world.validate_request()
    with pytest.raises(InvalidRequest, match="source"):
        world.run_state("StartBuild")


def test_the_appspec_names_the_function_of_every_hook(world):
    register_revision(world)
    world.run_state("CreateDeployment")
    (call,) = world.list_calls("create_deployment")
    hooks = json.loads(call["revision"]["appSpecContent"]["content"])["Hooks"]
    assert hooks == [{hook: Names("sample").function(hook)} for hook in HOOKS]
