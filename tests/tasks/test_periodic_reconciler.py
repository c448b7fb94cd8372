"""Tests what one run of the periodic reconciler (the ``Keep`` function) repairs and reports.

``world`` simulates AWS and a cluster with three blue voters, ``world.answer`` stubs an AWS call,
and ``world.messages`` lists the notifications (see ``conftest.py``).
``tests/workflows/test_periodic_cleanup.py`` runs the reconciler for hours.
"""

import json
from argparse import Namespace
from dataclasses import replace
from typing import NamedTuple

import pytest
from botocore.exceptions import ClientError

from quorumshift.cli.service import Service
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.deployment.rollback import WATCHDOG_GRACE_SECONDS
from quorumshift.domain.errors import ChangeRefused, MissingResource, Transient
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.report.read.status import read_cluster
from quorumshift.report.render.status import format_status_page
from quorumshift_rehearsal.samples import ETCD
from tasks.wiring import wiring
from tests.crash.scripted import (
    ACCESS_DENIED,
    BLUE,
    BLUE_1,
    BLUE_2,
    BLUE_3,
    DEPLOYMENT,
    GREEN_1,
    SERVER_ERROR,
)
from tests.report.sample_status import IDLE
from tests.sample import SETTINGS

FULL_LOCK_MINUTES = SETTINGS.policy.lock_minutes
LOCK_QUORUM, FAIL_HOOK, RELEASE_LOCKS = "hold", "answer", "letGo"  # the actions' stored names
UPDATE_PROTECTION = "ecs.update_task_protection"


class ReconcilerResult(NamedTuple):
    actions: list[str]
    failures: list[str]
    messages: list[str]
    problems: list[dict]


def run_reconciler(world):
    result = world.call("Keep")
    assert result.keys() == {"deeds", "failed", "news", "gaps"}
    return ReconcilerResult(result["deeds"], result["failed"], result["news"], result["gaps"])


def read_problem_count_metric(capsys):
    """Return the values of the ``GuardGaps`` metric that were emitted."""
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines() if "_aws" in line]
    for line in lines:
        (described,) = line["_aws"]["CloudWatchMetrics"]
        assert described["Metrics"][0]["Name"] == "GuardGaps"
        assert line["Service"] == "sample"
    return [line["GuardGaps"] for line in lines]


def abandon_deployment(world, seconds_ago=WATCHDOG_GRACE_SECONDS):
    """Start a deployment and its handover, and then fail both executions."""
    world.deploy_until_last_hook()
    world.invoke_hook()
    for execution in world.machines.all.values():
        world.machines.stop(execution, "FAILED")
    world.sleep(seconds_ago)


def start_external_deployment(world, *, has_hooks):
    world.deploy_with_another_tool()
    world.advance_to_hook("BeforeInstall")
    if has_hooks:
        world.invoke_hook()
    world.advance_to_hook("AfterInstall")


def test_the_reconciler_ignores_a_deployment_whose_execution_is_running_or_just_failed(world):
    """During the grace period, cleaning up is the watchdog's job."""
    abandon_deployment(world, seconds_ago=WATCHDOG_GRACE_SECONDS - 1)
    assert run_reconciler(world) == ReconcilerResult(
        actions=[], failures=[], messages=[], problems=[]
    )
    for execution in world.machines.all.values():
        execution.status, execution.stopped = "RUNNING", None
    world.sleep(WATCHDOG_GRACE_SECONDS)
    assert run_reconciler(world).actions == []
    assert world.messages == []


@pytest.mark.parametrize(
    "description_end", ["]", " a-word-of-a-later-release]"], ids=["this release", "later release"]
)
def test_the_reconciler_locks_a_quorum_fails_the_hook_and_stops_an_abandoned_deployment(
    world, description_end
):
    """The deployment's description ends with our metadata in brackets, to which a later release may
    add words."""
    abandon_deployment(world)
    world.deployment.description = world.deployment.description.replace("]", description_end)
    result = run_reconciler(world)
    assert result.actions == [LOCK_QUORUM, FAIL_HOOK, "stop"]
    assert world.reported_status == "Failed"
    assert world.locked == {BLUE_1, BLUE_2}
    (message,) = world.messages
    assert " ".join(result.messages) in " ".join(message.split())


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_the_reconciler_still_stops_an_abandoned_deployment_if_locking_fails(world, error):
    abandon_deployment(world)
    world.answer(UPDATE_PROTECTION, error("not now"))
    result = run_reconciler(world)
    assert result.actions == [FAIL_HOOK, "stop"]
    assert result.failures == [f"{LOCK_QUORUM}: not now"]


def test_between_deployments_a_voters_lock_is_renewed_and_a_non_voters_is_released_silently(world):
    """BLUE_1 votes. GREEN_1 is a fourth task that doesn't."""
    world.lock(BLUE_1, minutes=60)
    world.service.scale(4)
    world.sleep(20)
    world.lock(GREEN_1, minutes=60)
    assert run_reconciler(world).actions == ["renew", RELEASE_LOCKS, "reconcile"]
    assert world.locked == {BLUE_1}
    assert world.minutes_locked(BLUE_1) == FULL_LOCK_MINUTES
    assert world.messages == []


@pytest.mark.parametrize(
    "start_operation",
    [
        lambda world: world.machines.start("handover", "d-9-green", "{}"),
        lambda world: world.deploy_with_another_tool(),
    ],
    ids=["a-handover", "a-deployment"],
)
def test_a_non_voter_stays_locked_if_a_deployment_or_handover_starts_during_the_run(
    world, start_operation
):
    world.service.scale(4)
    world.sleep(20)
    world.lock(GREEN_1, minutes=60)
    observe = world.raft.observe

    def start_operation_and_observe(addresses):
        start_operation(world)
        return observe(addresses)

    world.raft.observe = start_operation_and_observe
    run_reconciler(world)
    assert GREEN_1 in world.locked


def test_with_reconciliation_off_only_our_own_old_locks_are_released(world):
    """Someone else protected BLUE_3, for 600 minutes. Nothing is released during a
    handover."""
    world.configure(policy=replace(SETTINGS.policy, reconcile=False))
    world.lock(BLUE_1, BLUE_2, minutes=FULL_LOCK_MINUTES)
    world.service.lock(world.task(BLUE_3), world.now + 600 * 60)
    assert RELEASE_LOCKS not in run_reconciler(world).actions, "the locks are too recent"
    world.sleep(RECONCILER_INTERVAL_SECONDS)
    handover = world.machines.start("handover", "reconcile-1", "{}")
    assert RELEASE_LOCKS not in run_reconciler(world).actions
    world.machines.stop(handover)
    assert RELEASE_LOCKS in run_reconciler(world).actions
    assert world.locked == {BLUE_3}
    assert world.minutes_locked(BLUE_3) == 600 - RECONCILER_INTERVAL_SECONDS // 60


@pytest.mark.parametrize("desired", [0, 1, 2])
def test_too_few_tasks_cause_one_notification_a_day_and_a_metric_until_there_are_three(
    world, capsys, desired
):
    """Each notification says when the 48-hour locks expire."""
    world.lock(*BLUE, minutes=48 * 60)
    for hours, tasks in ((0, desired), (1, desired), (24, desired), (0, 3)):
        world.service.scale(tasks)
        world.sleep(hours * 3600)
        run_reconciler(world)
    assert [bool(count) for count in read_problem_count_metric(capsys)] == [True, True, True, False]
    assert len(world.messages) == 2
    for message in world.messages:
        assert "2027-01-17 08:00 UTC" in message  # the simulation starts on January 15 at 08:00


def test_a_denied_lock_renewal_is_reported_with_the_time_that_the_locks_expire(world):
    """The simulated time is 08:00 UTC, and the locks have four hours left."""
    world.lock(*BLUE, minutes=240)
    world.answer(UPDATE_PROTECTION, ACCESS_DENIED)
    run_reconciler(world)
    (message,) = world.messages
    assert "2027-01-15 12:00 UTC" in message


def test_a_lock_renewal_that_fails_once_is_retried_without_a_notification(world):
    """With four hours left, the locks are due for renewal."""
    world.lock(*BLUE, minutes=240)
    world.fail_once(UPDATE_PROTECTION, SERVER_ERROR)
    assert run_reconciler(world).problems == []
    assert world.messages == []
    assert world.minutes_locked(BLUE_1) == FULL_LOCK_MINUTES


@pytest.mark.parametrize(
    ("response", "error"),
    [
        pytest.param(SERVER_ERROR, Transient, id="outage"),
        pytest.param(ACCESS_DENIED, ClientError, id="access denied"),
    ],
)
@pytest.mark.parametrize(
    ("minutes_before", "minutes_after"),
    [
        pytest.param(60, FULL_LOCK_MINUTES, id="old lock"),
        pytest.param(FULL_LOCK_MINUTES - 5, FULL_LOCK_MINUTES - 5, id="recent lock"),
    ],
)
def test_a_failed_reconciler_run_is_reported_and_still_renews_old_locks(
    world, capsys, response, error, minutes_before, minutes_after
):
    world.lock(*BLUE, minutes=minutes_before)
    world.answer("codedeploy.list_deployments", response)
    with pytest.raises(error):
        run_reconciler(world)
    assert len(world.messages) == 1
    assert read_problem_count_metric(capsys) == [1]
    assert world.minutes_locked(BLUE_1) == minutes_after


def test_the_reconciler_raises_without_notifying_if_the_service_does_not_exist_yet(world):
    world.answer("ecs.describe_services", {"services": []})
    with pytest.raises(MissingResource):
        run_reconciler(world)
    assert world.messages == []


def test_a_notification_is_retried_after_an_sns_outage_and_repeated_during_a_logs_outage(world):
    """CloudWatch Logs records what was already sent. Without it, a duplicate is better than
    silence."""
    world.lock(*BLUE, minutes=FULL_LOCK_MINUTES)
    world.service.scale(1)  # too few tasks, which causes the notification
    restore = world.answer("sns.publish", SERVER_ERROR)
    with pytest.raises(Transient):
        run_reconciler(world)
    restore()
    run_reconciler(world)
    assert len(world.messages) == 1
    for call in ("logs.get_log_events", "logs.create_log_stream"):
        world.answer(call, SERVER_ERROR)
    run_reconciler(world)
    assert len(world.messages) == 2


@pytest.mark.parametrize("has_hooks", [False, True])
def test_an_external_deployment_is_stopped_unless_it_uses_our_lifecycle_hooks(world, has_hooks):
    start_external_deployment(world, has_hooks=has_hooks)
    assert world.call("Observe", {"deploymentId": DEPLOYMENT})["unguarded"] == (
        "" if has_hooks else DEPLOYMENT
    )
    assert run_reconciler(world).problems == []
    assert world.deployment.stopped == (not has_hooks)
    assert len(world.messages) == (0 if has_hooks else 1)


def test_our_own_deployment_is_not_stopped_if_step_functions_does_not_list_its_execution(world):
    world.deploy(until_hook="AfterInstall")
    world.answer("stepfunctions.list_executions", {"executions": []})
    run_reconciler(world)
    assert world.deployment.stopped is False
    assert world.messages == []


def test_a_quorum_loss_during_an_external_deployment_is_reported_once(world):
    start_external_deployment(world, has_hooks=True)
    world.lose(BLUE_2, BLUE_3)
    world.sleep(3)
    run_reconciler(world)
    run_reconciler(world)
    (message,) = world.messages
    assert "quorumshift recover" in message


def test_malformed_lock_and_auto_scaling_tags_are_reported_in_one_notification(world):
    world.lock(*BLUE, minutes=FULL_LOCK_MINUTES)
    world.task(BLUE_2).tags = {"quorumshift:lock:1": "ends:tomorrow"}
    world.aws.tags["quorumshift:suspended:d-0"] = "was:i"
    run_reconciler(world)
    (message,) = world.messages
    assert all(
        part in message for part in ("quorumshift:lock:1", BLUE_2, "quorumshift:suspended:d-0")
    )


def test_status_reports_a_deployment_without_hooks_and_too_few_tasks_as_unguarded(world):
    start_external_deployment(world, has_hooks=False)
    world.service.desired = 1
    service = Service(Namespace(config=ETCD.configuration)).live
    service.look = lambda deployment: parse_cluster_state(
        world.call("Observe", {"deploymentId": deployment})
    )
    health = read_cluster(service, wiring().deployments.describe(DEPLOYMENT)).health
    assert [gap.code for gap in health.gaps] == [f"no-hooks-{DEPLOYMENT}", "too-few-tasks"]
    assert "unguarded" in format_status_page(replace(IDLE, health=health))
