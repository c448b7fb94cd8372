"""Tests the blue/green self-test (``selftest --engine``) against a simulated AWS account.

``typed(line, code)`` runs a command, asserts its exit code and returns its output. That fixture
also asserts that no resources are left behind. The self-test exits with 5 if it fails, and with 1
if it can't finish. The simulator's ``uncertain`` settings select behaviour that AWS doesn't
document.
"""

import json
import re

import pytest

from awsstage.codedeploy.engine import Responses
from awsstage.core.world import ACCOUNT
from awsstage.ecr.images import push
from quorumshift.probe.sandbox.service import EcsSandbox
from quorumshift.selftest.removal import Remover
from tests.rehearsal.commands.fast_clock import SPEED, TIME_LIMIT_CONSTANTS, FastClock
from tests.report.schema_validation import list_schema_errors
from tests.selftest.account import deny_action, list_account_resources, read_selftest_report
from tests.selftest.manual import matches_manual_output
from tests.selftest.options import BLUE_GREEN, CLEAN

pytestmark = [pytest.mark.slow, pytest.mark.guard]  # `policy selftest` covers installing a guard
ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])


@pytest.fixture
def selftest(typed, world, monkeypatch):
    """Return a function that runs an engine's self-test, asserts the exit code and returns the
    output.

    The self-test runs without the CDK, on a clock that advances only between polls.
    """
    monkeypatch.setattr(world, "speed", SPEED)
    for limit in TIME_LIMIT_CONSTANTS:
        monkeypatch.setattr(limit, 24 * 60)
    monkeypatch.setattr("quorumshift.adapters.clock.SystemClock", FastClock)
    monkeypatch.setattr("quorumshift.cli.commands.selftest.find_spec", lambda _: None)
    return lambda engine, code, more="": typed(f"{BLUE_GREEN.format(engine=engine)} {more}", code)


@ENGINES
def test_the_selftest_passes_with_the_output_shown_in_the_manual(selftest, engine):
    printed = selftest(engine, 0)
    assert matches_manual_output(f"selftest --engine {engine}", printed), printed
    assert "ROLLBACK_SUCCESSFUL" in read_selftest_report().partition("### Probe timeline")[2]
    assert ACCOUNT not in read_selftest_report()  # the account ID is redacted


@pytest.mark.parametrize(
    ("engine", "settings", "code", "grades"),
    [
        ("codedeploy", {"codedeploy_protects": False}, 5, "fail"),  # stops locked tasks
        # ECS's steps check the rollback's hook, locks in a rollback, the rollback's order, and
        # locks after the traffic shift. "end" makes ECS stop locked tasks.
        ("ecs", {"protected": "end"}, 5, "ok warn ok fail"),
        # A rollback skips the test traffic hook, and also stops locked tasks.
        ("ecs", {"guards_rollback": False, "protects_in_rollback": False}, 5, "warn fail"),
        ("ecs", {"protects_in_rollback": False}, 0, "ok warn ok ok ok"),
        # A rollback shifts the traffic and stops the green tasks before it calls the hooks.
        ("ecs", {"rollback": "move-end-ask"}, 0, "warn ok warn ok ok"),
        # The last step only warns if the engine needs a running task to deploy.
        ("codedeploy", {"codedeploy_from_zero": False}, 0, "ok warn"),
        ("ecs", {"deploys_from_zero": False}, 0, "ok ok ok ok warn"),
    ],
)
def test_the_selftest_fails_if_aws_ignores_locks_or_nothing_keeps_voters_in_a_rollback(
    selftest, ecs, engine, settings, code, grades
):
    """During a rollback, either a hook or task protection is enough. ``grades`` lists each step's
    expected grade, in order."""
    vars(ecs.uncertain).update(settings)
    result = json.loads(selftest(engine, code, "--output json"))
    assert not list_schema_errors("selftest", result)
    assert [step["grade"] for step in result["steps"]] == grades.split()
    assert "### ECS service events" in read_selftest_report()


def test_the_selftest_passes_if_codedeploy_never_reports_the_termination_wait(
    selftest, monkeypatch
):
    monkeypatch.setattr(Responses.engine.uncertain, "reports_termination_wait", False)
    assert matches_manual_output("selftest --engine codedeploy", selftest("codedeploy", 0))


def test_a_failed_host_is_not_mistaken_for_an_ignored_lock(selftest, ecs, monkeypatch):
    protect = EcsSandbox.protect

    def protect_and_impair(sandbox, **which):
        protect(sandbox, **which)
        for task in ecs.tasks():
            if task.wanted and task.protected:  # running and locked
                ecs.impair(task.arn)  # the task's host fails

    monkeypatch.setattr(EcsSandbox, "protect", protect_and_impair)
    assert re.match("(?s)UNKNOWN .*InfrastructureHealth", selftest("codedeploy", 1))


@ENGINES
def test_clean_removes_a_test_that_was_killed_mid_deployment(
    selftest, typed, ecs, world, engine, monkeypatch
):
    def interrupt(*_):
        raise KeyboardInterrupt

    image = push(world, "mirror/httpd", "stable", "awsstage.ecr.busybox")
    with monkeypatch.context() as killed:
        killed.setattr("quorumshift.probe.sandbox.codedeploy.CodeDeploySandbox.stop", interrupt)
        killed.setattr(EcsSandbox, "stop", interrupt)
        killed.setattr(Remover, "remove", lambda _: ())
        selftest(engine, 130, f"--image {image}")
    assert ecs.tasks()[-1].container["image"] == image
    # A resource's kind is the API call that lists it.
    assert {"describe_load_balancers", "list_schedules"} <= {
        kind for kind, _ in list_account_resources(world)
    }
    assert typed(CLEAN).startswith("Removed")


def test_denied_load_balancer_permissions_are_reported_and_cleanup_completes(selftest, world):
    deny_action(world, "elasticloadbalancing:*")
    assert "Cleanup is complete" in selftest("codedeploy", 1)
    assert "lack elasticloadbalancing:CreateTargetGroup" in read_selftest_report()
    assert "Likely cause: AWS denied a call" in read_selftest_report()


def test_clean_handles_a_test_that_only_created_its_cluster(typed, world):
    tags = [{"key": "quorumshift-selftest", "value": "codedeploy"}]
    world.client("ecs").create_cluster(clusterName="qs-selftest-bcdfghjk", tags=tags)
    assert typed(CLEAN).startswith("Removed")


def test_one_subnet_is_rejected_before_anything_is_created(selftest, world):
    subnet = world.client("ec2").describe_subnets()["Subnets"][0]["SubnetId"]
    assert "two Availability Zones" in selftest("ecs", 2, f"--subnet {subnet}")
