"""Tests ``selftest --quick`` against a simulated account, with the permissions of ``policy
selftest``.

``typed(line, code)`` runs a command, asserts its exit code and returns its output. That fixture
also asserts that no resources are left behind. The self-test exits with 5 if it fails, and with 1
if it can't finish. Its *time limit* is an EventBridge schedule that scales an abandoned service to
zero.

Reports must redact ``ACCOUNT``, the account ID, and the caller's session name, ada@example.com.
"""

import json
import re
import signal
import time
from pathlib import Path

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.ecr.images import push_program
from awsstage.ecs.api import refuse
from awsstage.ecs.rolling import passes
from awsstage.testing.service import until
from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.errors import ObservationFailed
from quorumshift.probe.sandbox.infrastructure import IMAGE
from quorumshift.selftest import sandbox
from quorumshift.selftest.names import PREFIX, TAG, RunNames
from quorumshift.selftest.network import choose_network
from quorumshift.selftest.nodes import Nodes
from quorumshift.selftest.observer import Observer
from quorumshift.selftest.removal import Remover
from tests.report.schema_validation import list_schema_errors
from tests.selftest.account import (
    TESTER,
    deny_action,
    find_suggested_command,
    list_account_resources,
    read_selftest_report,
)
from tests.selftest.manual import matches_manual_output
from tests.selftest.options import CLEAN, WITH_OPTIONS

pytestmark = [pytest.mark.slow, pytest.mark.guard]  # `policy selftest` covers installing a guard
QUICK = "selftest --quick --yes"


def test_the_quick_selftest_passes_without_the_cdk_and_matches_the_manual(typed, monkeypatch):
    monkeypatch.setattr("quorumshift.cli.commands.selftest.find_spec", lambda _: None)
    assert "add --quick" in typed("selftest --yes", 2)
    printed = typed(QUICK)
    assert matches_manual_output("selftest --quick", printed), printed
    assert re.findall(r"\| (OK|WARN) \|", read_selftest_report()) == ["OK"] * 8  # one per step
    assert "###" not in read_selftest_report()  # such headings introduce a failed run's logs


def test_the_selftest_fails_if_ecs_ignores_task_protection(typed, monkeypatch):
    """The patch makes every task look unprotected to the simulated scheduler."""
    task = passes.Task
    monkeypatch.setattr(passes, "Task", lambda *fields: task(*fields[:-1], False))
    assert re.match(r"FAIL lock +ECS stopped the locked task", typed(QUICK, 5))
    assert "Failed: " in read_selftest_report()


def test_refused_lock_renewals_and_rollbacks_get_warnings_that_explain_the_consequences(
    typed, ecs, world, monkeypatch
):
    """This run also covers ``--image``, ``--subnet``, ``--profile`` and ``--report out.md``."""
    ecs.uncertain.protects_outdated = False  # ECS refuses to renew a lock during a deployment
    ecs.uncertain.rollback_keeps_tasks = False  # ECS's rollback replaces the old task
    stop = ecs.deployments.stop

    def stop_unless_deregistered(*arguments):
        inactive = world.client("ecs").list_task_definitions(status="INACTIVE")
        if any(PREFIX in arn for arn in inactive["taskDefinitionArns"]):
            raise refuse("ClientException", "TaskDefinition is inactive")
        stop(*arguments)

    monkeypatch.setattr(ecs.deployments, "stop", stop_unless_deregistered)
    Path("keys").write_text(f"[tester]\naws_access_key_id={TESTER}\naws_secret_access_key=none")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", "keys")
    image = push_program(world, "mirror/busybox", "stable", ["sh"])
    subnet = world.client("ec2").describe_subnets()["Subnets"][-1]["SubnetId"]

    result = json.loads(typed(WITH_OPTIONS.format(image=image, subnet=subnet)))

    assert not list_schema_errors("selftest", result)
    warned = {step["name"]: step["observed"] for step in result["steps"] if step["grade"] == "warn"}
    assert "DEPLOYMENT_BLOCKED" in warned["renewal"]
    assert "replaced the old task" in warned["rollback"]
    assert "is inactive" in warned["deregistered"]
    assert "can wait only as long as its locks last" in Path("out.md").read_text()
    last = ecs.tasks()[-1]
    assert (last.container["image"], last.place.subnet) == (image, subnet)
    # The self-test creates this role to pull a private image.
    assert last.task_definition["executionRoleArn"].endswith("-pull")


def test_a_missing_image_stops_the_selftest_and_its_name_is_redacted_in_the_report(typed):
    printed = typed(f"{QUICK} --image {ACCOUNT}.dkr.ecr.{REGION}.amazonaws.com/payroll:1", 1)
    assert printed.startswith("Could not finish")
    assert "CannotPullContainerError" in read_selftest_report()
    assert not re.search(f"{ACCOUNT}|payroll", read_selftest_report())


def test_a_slow_rollback_and_unreported_sidecar_health_get_warnings(typed, monkeypatch):
    monkeypatch.setattr("quorumshift.selftest.assertions.ROLLBACK_SECONDS", -1)
    monkeypatch.setattr("quorumshift.selftest.locks.HEALTH_SECONDS", 2)
    monkeypatch.setattr("awsstage.ecs.tasks.sidecars.Sidecar.watch", lambda *_: None)
    typed(QUICK)
    assert re.search(r"ready \| WARN .* reported UNKNOWN", read_selftest_report())
    assert re.search(r"rollback \| WARN .* but the guard waits", read_selftest_report())


def test_missing_capacity_is_not_blamed_on_the_image(typed, ecs, monkeypatch):
    monkeypatch.setattr("quorumshift.selftest.observer.REST_SECONDS", 5)
    monkeypatch.setattr(ecs, "lacking", {f"{REGION}{zone}" for zone in "abc"})
    result = json.loads(typed(f"{QUICK} --output json", 1))
    assert not list_schema_errors("selftest", result)
    assert [cause["kind"] for cause in result["causes"]] == ["capacity"]
    assert "unable to place" in read_selftest_report().partition("### ECS service events")[2]


def test_the_report_locates_a_crash_in_the_selftest_even_if_a_log_cannot_be_read(
    typed, world, monkeypatch
):
    def crash(*_):
        deny_action(world, "ecs:DescribeServices")
        raise KeyError("expirationDate")

    monkeypatch.setattr(Nodes, "lock", crash)
    typed(QUICK, 1)
    assert re.findall("Likely cause: ([^.]*)", read_selftest_report()) == ["a bug in quorumshift"]
    assert "selftest/test_quick.py:" in read_selftest_report()
    assert re.search("Could not read this log: .*DescribeServices", read_selftest_report())


def test_the_output_of_a_failed_installation_is_in_the_report(typed, world):
    deny_action(world, "cloudformation:Create*")
    typed("selftest --yes", 1)
    assert "Likely cause: AWS denied a call" in read_selftest_report(), read_selftest_report()
    assert "cloudformation:Create" in read_selftest_report().partition("### Output of install")[2]
    # "TO DO" would come from `init`, which succeeded, so its output is left out.
    assert not re.search(f"{ACCOUNT}|ada@|TO DO", read_selftest_report())


def test_an_interrupt_while_logs_are_saved_still_cleans_up(typed, monkeypatch):
    monkeypatch.setattr(Nodes, "lock", interrupt)
    monkeypatch.setattr("quorumshift.selftest.diagnostics.Diagnostics.collect", interrupt)
    assert "Cleanup is complete" in typed(QUICK, 130)


def test_no_service_is_created_if_its_time_limit_cannot_be_scheduled(typed, ecs, world):
    deny_action(world, "scheduler:*")
    services = len(ecs.services())
    printed = typed(f"{QUICK} --region {REGION}", 1)
    assert "lack scheduler:CreateSchedule" in printed
    assert len(ecs.services()) == services
    assert not re.search(f"{ACCOUNT}|ada@", read_selftest_report())
    assert "scheduler:*" in typed(find_suggested_command(printed))  # the command prints the policy


def interrupt(*_):
    raise KeyboardInterrupt


def test_the_selftest_cleans_up_after_repeated_sighups_while_a_task_is_locked(typed, monkeypatch):
    def closed(*_):
        signal.raise_signal(signal.SIGHUP)
        raise OSError

    def hang_up(*_):
        monkeypatch.setattr("quorumshift.cli.commands.selftest.format_log_line", closed)
        signal.raise_signal(signal.SIGHUP)

    signal.signal(signal.SIGHUP, signal.SIG_DFL)  # even under nohup
    monkeypatch.setattr(Nodes, "release", hang_up)
    assert "Cleanup is complete" in typed(QUICK, 130)


def test_a_leftover_service_keeps_its_time_limit_until_the_suggested_cleanup_succeeds(
    typed, world, monkeypatch
):
    """Denying ``none:None`` lifts the earlier denial."""
    deny_action(world, "ecs:DeleteService")
    monkeypatch.setattr(Nodes, "release", interrupt)
    printed = typed(QUICK, 130)
    assert "Cleanup is complete" not in printed
    assert any(
        kind == "list_schedules" and PREFIX in name for kind, name in list_account_resources(world)
    )
    assert "could not be removed" in typed(find_suggested_command(printed) + " --yes", 1)
    deny_action(world, "none:None")
    # Another self-test's name doesn't match the leftovers.
    assert "nothing to remove" in typed(f"selftest --clean {PREFIX}bcdfghjk --yes")
    assert typed(find_suggested_command(printed) + " --yes").startswith("Removed")


def test_an_abandoned_locked_task_stops_at_the_time_limit(typed, ecs, world, monkeypatch):
    assert sandbox.LIMIT_SECONDS + sandbox.EXIT_SECONDS < 2 * 3600
    monkeypatch.setattr(sandbox, "LIMIT_SECONDS", 20)
    monkeypatch.setattr(sandbox, "EXIT_SECONDS", 3)
    names, clock = RunNames.generate(quick=True), SystemClock()
    account = Account(names.guard, None, None)
    abandoned = sandbox.Sandbox(account, Remover(account, names, "", clock, print), clock, print)
    nodes = abandoned.build(choose_network(account.client("ec2"), ()), IMAGE)
    observer = Observer(account.client("ecs"), names, abandoned.ends_at, clock, print)
    (task,) = observer.wait_until_steady().tasks
    assert not nodes.lock(task.arn, 2880).refusal  # 48 hours, ECS's maximum

    service = ecs.service(names.root, task.service)
    until(lambda: service.desired == 0, 60)
    assert time.time() > abandoned.ends_at - 1
    until(lambda: all(each.last_status == "STOPPED" for each in service.tasks()), 60)
    with pytest.raises(ObservationFailed, match="time limit"):
        observer.observe()
    assert names.root in typed(CLEAN)


def test_clean_ignores_a_cluster_that_lacks_either_the_selftest_prefix_or_tag(typed, world):
    client = world.client("ecs")
    theirs = {f"{PREFIX}ourteams": [], "theirs": [{"key": TAG, "value": "quick"}]}
    for name, tags in theirs.items():
        client.create_cluster(clusterName=name, tags=tags)
    assert "nothing to remove" in typed(CLEAN)
    for name in theirs:
        client.delete_cluster(cluster=name)


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("selftest --quick", "add --yes"),
        (f"{QUICK} --subnet subnet-00000000", "check the ID and the region"),
        (f"{QUICK} --report missing/report.md", "choose another path"),
        (f"{QUICK} --image UPPER//case", "UPPER//case"),
        ("selftest --clean main --yes", "is not a self-test's name"),
        (f"{CLEAN} --image busybox:1", "can't be combined"),
    ],
)
def test_bad_usage_is_refused_before_anything_is_created(typed, line, says):
    assert says in typed(line, 2)
