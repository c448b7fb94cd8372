"""Tests ``quorumshift stop`` in each state of an execution.

It must never stop an execution and leave the deployment running. ``account.done`` lists what was
stopped. ``moves_to`` is the state that the execution reaches just as it's stopped. ``creates_at``,
``fails_at`` and ``leaves_at`` are the seconds until the deployment appears, the execution fails, or
it leaves CreateDeployment (see stop_account.py).

By default, the execution is named ``one``, is in VerifyRaft, and has no deployment (``rollout``).
Only green nodes vote, unless ``old_voters`` is set. The second argument of ``run_stop`` receives
the progress messages.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    StageStatus,
)
from quorumshift.domain.errors import ObservationFailed
from quorumshift.usecases.deployment.deployment_stopper import (
    CREATION_TIMEOUT_SECONDS,
    StopEffect,
    StopResult,
)
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS
from tests.domain.strategies import fleet
from tests.usecases.deployment.stop_account import FAILED, STOP_REQUEST, Account, run_stop


def test_before_a_deployment_exists_the_execution_is_stopped() -> None:
    account = Account()
    assert run_stop(account) == StopResult(
        StopEffect.STOPPED_EXECUTION,
        "stopped execution one before it created a deployment; nothing was changed",
    )
    assert (account.done, account.cause) == (["execution"], STOP_REQUEST.cause)


def test_stop_reports_that_a_preempted_deployment_will_still_roll_back() -> None:
    account = Account(state="WaitForRoom", data={"room": {"deployment": "d-0", "stopped": True}})
    done = run_stop(account)
    assert "d-0 was already stopped to make way for it and will still roll back" in done.text
    assert done.replaces == "d-0"
    assert account.done == ["execution"]


def test_stop_during_a_migration_prints_the_command_that_stops_its_task() -> None:
    task = "arn:aws:ecs:us-east-1:123456789012:task/main/abc"
    step = {"status": "running", "name": "migrate", "task": task, "started": 1000.0, "seconds": 60}
    data = {"preDeploy": True, "preDeployResults": {}, "commandStep": step}
    account = Account(state="PollCommandStep", data=data)
    message = run_stop(account).text
    assert "`aws ecs stop-task --region us-east-1 --cluster main --task abc`" in message
    assert "nothing was changed" not in message  # unlike other stops before a deployment exists
    assert account.done == ["execution"]


def test_a_running_deployment_is_stopped_and_its_execution_is_not() -> None:
    account = Account(
        state="WaitForDeployment", rollout=Deployment("d-1", DeploymentStatus.RUNNING)
    )
    found = run_stop(account)
    assert found == StopResult(StopEffect.STOPPED_DEPLOYMENT, found.text, "d-1")
    assert account.done == ["d-1"]


def test_a_deployment_is_stopped_even_if_its_execution_has_died() -> None:
    account = Account(FAILED, rollout=Deployment("d-1", DeploymentStatus.RUNNING))
    assert "the watchdog Lambda function will monitor the rollback" in run_stop(account).text
    running = Account(
        state="WaitForDeployment", rollout=Deployment("d-1", DeploymentStatus.RUNNING)
    )
    assert "its execution will monitor the rollback" in run_stop(running).text
    assert account.done == ["d-1"]


def test_stop_waits_for_a_deployment_that_is_being_created() -> None:
    account = Account(state="CreateDeployment", creates_at=20)
    told: list[str] = []
    assert run_stop(account, told.append).deployment == "d-1"
    assert account.done == ["d-1"]
    assert "stopped as soon as it exists" in told[0]


def test_a_stop_that_races_with_create_deployment_also_stops_the_deployment() -> None:
    account = Account(moves_to="CreateDeployment", creates_at=20)
    told: list[str] = []
    assert run_stop(account, told.append).effect is StopEffect.STOPPED_DEPLOYMENT
    assert account.done == ["execution", "d-1"]
    assert "just created; if so, it will be stopped" in told[0]


def test_stop_waits_for_a_deployment_to_appear_only_while_its_creation_may_be_in_flight() -> None:
    account = Account(moves_to="CreateDeployment")
    found = run_stop(account)
    assert (found.effect, found.deployment) == (StopEffect.STOPPED_EXECUTION, None)
    assert "execution one did not create a deployment" in found.text
    assert IN_FLIGHT_SECONDS <= account.time < IN_FLIGHT_SECONDS + 1


def test_stop_gives_up_waiting_once_the_execution_leaves_create_deployment() -> None:
    account = Account(state="CreateDeployment", leaves_at=2)
    found = run_stop(account)
    assert found.effect is StopEffect.NOTHING
    assert "execution one did not create a deployment" in found.text
    assert account.time < 3


def test_a_deployment_created_just_before_the_execution_stops_is_also_stopped() -> None:
    account = Account(moves_to="WaitForDeployment")

    def created(arn: str, cause: str) -> None:
        account.creates_at = 0

    account.stop_execution = created
    assert run_stop(account).effect is StopEffect.STOPPED_DEPLOYMENT


def test_stop_gives_up_waiting_for_a_deployment_once_the_execution_fails() -> None:
    account = Account(state="CreateDeployment", fails_at=2)
    found = run_stop(account)
    assert (found.effect, found.text) == (
        StopEffect.NOTHING,
        "execution one ended without deploying anything",
    )
    assert account.time < 3
    assert account.done == []


def test_stop_times_out_if_the_deployment_is_never_created() -> None:
    account = Account(state="CreateDeployment")
    assert run_stop(account).effect is StopEffect.NOTHING
    assert account.time == CREATION_TIMEOUT_SECONDS


@pytest.mark.parametrize(
    ("rollout", "says"),
    [
        (Deployment("d-1", DeploymentStatus.SUCCEEDED), "To roll back, run: quorumshift rollback"),
        (Deployment("d-1", DeploymentStatus.STOPPED, undone_by="d-2"), "d-2 has rolled it back"),
        (Deployment("d-1", DeploymentStatus.FAILED), "has already ended (failed)"),
    ],
)
def test_stop_does_nothing_to_a_deployment_that_has_ended(rollout: Deployment, says: str) -> None:
    account = Account(state="WaitForRollback", rollout=rollout)
    found = run_stop(account)
    assert (found.effect, found.deployment) == (StopEffect.NOTHING, "d-1")
    assert says in found.text
    assert account.done == []


def test_stop_does_nothing_to_an_execution_that_ended_without_a_deployment() -> None:
    account = Account(FAILED, state="Failed")
    assert run_stop(account).effect is StopEffect.NOTHING
    assert account.done == []


def test_an_irreversible_deployment_is_stopped_only_while_a_blue_voter_remains() -> None:
    moving = (DeploymentStage("AfterAllowTraffic", StageStatus.RUNNING),)
    one_way = Deployment("d-1", DeploymentStatus.RUNNING, moving, irreversible=True)
    account = Account(state="WaitForDeployment", rollout=one_way)
    found = run_stop(account)
    assert (found.effect, found.deployment, account.done) == (StopEffect.NOTHING, "d-1", [])
    assert "the last old voter has been removed" in found.text
    account.old_voters = ("b1",)
    assert run_stop(account).effect is StopEffect.STOPPED_DEPLOYMENT
    assert account.done == ["d-1"]


def test_a_stop_that_the_engine_refuses_announces_no_rollback() -> None:
    class Late(Account):
        def stop_deployment(self, deployment: str) -> None:
            self.rollout = Deployment(deployment, DeploymentStatus.RUNNING, unstoppable=True)

    stopped = run_stop(Late(rollout=Deployment("d-1", DeploymentStatus.RUNNING)))
    assert stopped.effect is StopEffect.NOTHING
    assert "d-1 was not stopped" in stopped.text


def test_a_deployment_with_unreadable_metadata_is_found_in_the_executions_data() -> None:
    class Unmarked(Account):
        def find_by_execution(self, execution: str, since: str) -> str | None:
            return None

    account = Unmarked(state="PollDeployment", rollout=Deployment("d-1", DeploymentStatus.RUNNING))
    assert run_stop(account).effect is StopEffect.STOPPED_DEPLOYMENT
    assert account.done == ["d-1"]


def test_stop_recommends_an_upgrade_if_the_deployments_metadata_has_unknown_words() -> None:
    stopped = run_stop(
        Account(rollout=Deployment("d-1", DeploymentStatus.RUNNING, unread=("fast",)))
    )
    assert stopped.effect is StopEffect.STOPPED_DEPLOYMENT
    assert "does not recognize (fast); upgrade the quorumshift CLI" in stopped.text


def test_requester_and_reason_are_logged_before_the_stop_and_not_as_a_failed_check():
    account = Account(
        state="WaitForDeployment", rollout=Deployment("d-1", DeploymentStatus.RUNNING)
    )
    run_stop(account, write=lambda _, record: account.done.append(record))
    assert account.done == [STOP_REQUEST.record, "d-1"]
    assert not STOP_REQUEST.record.refused


def test_a_failure_to_write_the_evidence_log_does_not_prevent_the_stop():
    def denied(*_):
        raise ObservationFailed("AccessDenied")

    account, told = (
        Account(state="WaitForDeployment", rollout=Deployment("d-1", DeploymentStatus.RUNNING)),
        [],
    )
    run_stop(account, told.append, write=denied)
    assert account.done == ["d-1"]
    assert "could not record your name and reason (AccessDenied)" in told[0]


def build_handed_over_account() -> Account:
    stages = (DeploymentStage("AfterAllowTraffic", StageStatus.DONE),)
    account = Account(state="PollDeployment")
    account.rollout = Deployment("d-1", DeploymentStatus.RUNNING, stages)
    return account


@pytest.mark.parametrize(("healthy", "stopped"), [("b1", []), ("b1 b2", ["d-1"])])
def test_a_stop_after_the_handover_needs_a_quorum_of_healthy_old_tasks(healthy, stopped) -> None:
    account, cluster = build_handed_over_account(), fleet(3, 3, voters="g1 g2 g3")
    nodes = [replace(node, ready=node.address in f"{healthy} g1 g2 g3") for node in cluster.nodes]

    result = run_stop(account, sees=lambda _: replace(cluster, nodes=tuple(nodes)))

    assert account.done == stopped
    assert ("too few old tasks are healthy" in result.text) is not bool(stopped)


def test_a_cluster_that_cannot_be_observed_does_not_prevent_a_stop() -> None:
    account, progress = build_handed_over_account(), []

    def fail(_: str):
        raise ObservationFailed("Lambda is down")

    run_stop(account, progress.append, sees=fail)

    assert account.done == ["d-1"]
    assert progress == ["could not check the old tasks (Lambda is down); stopping anyway"]
