"""Tests the full self-test as a subprocess, in a simulated account with the playground's etcd.

It has only the permissions that ``policy selftest`` prints. It exits with 5 if it fails, and with 1
if it can't finish. To run one scenario:

python -m tests.selftest.test_playground SCENARIO FOLDER [PROGRAM]
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.core.world import ACCOUNT, REGION
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.config.settings import evidence_group
from quorumshift.selftest.names import PREFIX, RunNames
from quorumshift_rehearsal.playground import SPEED, start_cluster
from quorumshift_rehearsal.waiting import wait_for
from tests.selftest.account import TESTER, grant_policy, list_account_resources
from tests.selftest.manual import matches_manual_output
from tests.selftest.subprocess_runner import run_scenario_in_subprocess

TIMEOUT_SECONDS = 600
STEPWISE_CLI_SCRIPT = """
import sys
from quorumshift.cli.entry import main
from quorumshift.selftest import guarded, locks, program

def deploy(steps, version, *_):
    print(steps.sandbox.names.root, flush=True)
    input()
    steps.nodes.deploy(steps.sandbox.names.services, version)
    input()
    return steps.observer.observe()

guarded.GuardSteps._deploy_and_wait = deploy
locks.WATCH_SECONDS, program.TOGGLE_SECONDS = 2, 12
sys.exit(main())
"""
"""The CLI, except that one input line starts the guarded deployment and another times it out.
The real timeout is half an hour."""


class Tester:
    """Runs quorumshift commands in an empty folder, with the self-test's IAM policy."""

    __test__ = False

    def __init__(self, stage, folder, program):
        self.stage, self.folder, self.command = stage, folder, [program]
        self.variables = {**os.environ, **NO_ACCOUNT, **stage.variables}
        if (
            program.parent != Path(sys.executable).parent
        ):  # hide this checkout from an installed CLI
            self.variables.pop("PYTHONPATH", None)
        grant_policy(stage.world, self.run("policy selftest"))
        self.variables["AWS_ACCESS_KEY_ID"] = TESTER

    def start(self, line, stdin=None):
        words = [*self.command, *line.split()]
        return subprocess.Popen(
            words,
            cwd=self.folder,
            env=self.variables,
            stdin=stdin,
            stdout=subprocess.PIPE,
            text=True,
        )

    def run(self, line, code=0):
        process = self.start(line)
        try:
            printed = process.communicate()[0]
        finally:
            process.kill()
        assert process.returncode == code, printed
        return printed

    def locked(self):
        """Return the self-test's running tasks that are locked."""
        tasks = self.stage.ecs.tasks()
        return [task for task in tasks if PREFIX in task.arn and task.wanted and task.protected]


def it_holds(tester):
    """The self-test passes, and prints the output that the manual shows."""
    printed = tester.run("selftest --yes")
    (report,) = tester.folder.iterdir()
    print(printed, report.read_text(), sep="\n")
    assert "| unguarded | OK |" in report.read_text()
    assert ACCOUNT not in report.read_text()  # the account ID is redacted
    assert [event.text for event in tester.stage.events("error")] == []
    assert matches_manual_output("selftest", printed)


def a_guard_releases_two(tester):
    """The self-test fails if a second task loses its lock whenever the guard releases one."""

    def release_another(event):
        if event.data.get("protected") is False and len(locked := tester.locked()) == 2:
            locked[0].protected_until = 0.0

    tester.stage.listen(release_another)
    printed = tester.run("selftest --yes", 5)
    assert re.search(r"OK +install .*\nFAIL good version 2 nodes were down at the same", printed)


def it_is_killed(tester):
    """Kill a self-test that uses a private image, once the guard has released its first node.

    The time limit must scale its services to zero, and ``--clean`` must remove the rest.
    """
    stage = tester.stage
    image = stage.push_program("mirror/busybox", "stable", ["sh"]).partition("@")[0]
    with tester.start(f"selftest --yes --image {image}:stable") as process:
        try:
            for count in (3, 2):
                wait_for(
                    stage.world,
                    lambda count=count: process.poll() is not None or len(tester.locked()) == count,
                    f"{count} locks",
                    TIMEOUT_SECONDS,
                )
            assert process.poll() is None
        finally:
            process.kill()
    ecs = stage.client("ecs")
    cluster = tester.locked()[0].cluster_arn
    services = ecs.list_services(cluster=cluster)["serviceArns"]
    assert len(services) == 3
    for service in services:

        def is_scaled_in(service=service):
            (described,) = ecs.describe_services(cluster=cluster, services=[service])["services"]
            return described["desiredCount"] == 0

        stage.aws.schedules.approach(service.rpartition("/")[2], 1)
        wait_for(stage.world, is_scaled_in, "the time limit", TIMEOUT_SECONDS)
    assert tester.run("selftest --clean --yes").startswith(f"Removed {PREFIX}")


def run_sabotaged_selftest(tester, sabotage, symptom, code, cause):
    """Call ``sabotage`` with the installed guard's name, and deploy until ``symptom`` appears in
    the account. Return the report's logs."""
    stage = tester.stage

    def has_symptom():
        services = RunNames(guard, quick=False).services
        events = stage.client("ecs").describe_services(cluster=guard, services=services)
        actions = stage.client("logs").filter_log_events(
            logGroupName=evidence_group(guard), logStreamNames=["actions"]
        )
        return symptom in f"{events} {actions}"

    tester.command = [sys.executable, "-c", STEPWISE_CLI_SCRIPT]
    with tester.start("selftest --yes", stdin=subprocess.PIPE) as process:
        try:
            guard = process.stdout.readline().strip()
            sabotage(guard)
            print(file=process.stdin, flush=True)
            wait_for(stage.world, has_symptom, symptom, TIMEOUT_SECONDS)
            print(process.communicate("\n")[0])
        finally:
            process.kill()
    (file,) = tester.folder.iterdir()
    print(report := file.read_text())
    assert process.returncode == code
    assert re.findall("Likely cause: ([^.,]*)", report) == [cause]
    # The account ID and the caller's session name, ada@example.com, must be redacted.
    assert not re.search(f"{ACCOUNT}|ada@|Could not read this log", report)
    return dict(section.split("\n", 1) for section in report.split("\n### ")[1:])


def the_guard_is_denied_a_call(tester):
    def deny_releases(guard):
        iam = tester.stage.client("iam")
        denial = {"Effect": "Deny", "Action": "ecs:UpdateTaskProtection", "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [denial]})
        function = tester.stage.client("lambda").get_function(
            FunctionName=f"{guard}-poll-deployment"
        )
        role = function["Configuration"]["Role"].rpartition("/")[2]
        iam.put_role_policy(RoleName=role, PolicyName="company", PolicyDocument=policy)

    logs = run_sabotaged_selftest(tester, deny_releases, "not authorized", 5, "AWS denied a call")
    assert "ecs:UpdateTaskProtection" in logs["Guard actions"]
    # This field would show that the guard's action records were copied in as errors.
    assert '"by"' not in logs["Lambda errors"]


def capacity_runs_out(tester):
    def fill_zones(_):
        tester.stage.ecs.lacking.update(f"{REGION}{zone}" for zone in "abc")

    logs = run_sabotaged_selftest(tester, fill_zones, "unable to place", 1, "AWS has no capacity")
    assert "Capacity is unavailable" in logs["ECS service events"]
    assert PREFIX in logs["Guard notifications"]


def the_guard_has_a_bug(tester):
    def swap_handler(guard):
        """The watchdog's handler raises a KeyError when it gets a poll's event."""
        tester.stage.client("lambda").update_function_configuration(
            FunctionName=f"{guard}-poll-deployment", Handler="tasks.watchdog.handler"
        )

    logs = run_sabotaged_selftest(tester, swap_handler, "KeyError", 5, "a bug in quorumshift")
    assert "PollDeployment: KeyError" in logs["Execution errors"]
    assert re.search(r"tasks/watchdog.py:\d+: KeyError", logs["Lambda errors"])


DIAGNOSED = (the_guard_is_denied_a_call, capacity_runs_out, the_guard_has_a_bug)
FAILURES = (a_guard_releases_two, it_is_killed, *DIAGNOSED)
SCENARIOS = {play.__name__: play for play in (it_holds, *FAILURES)}


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("scenario", [play.__name__ for play in FAILURES])
@pytest.mark.guard
def test_a_failed_or_killed_selftest_leaves_no_resources_after_cleanup(scenario, tmp_path):
    """The subprocess calls ``_run_scenario``. tests/wheels/test_selftest.py runs the passing
    scenario, ``it_holds``, with the installed package."""
    run_scenario_in_subprocess(scenario, tmp_path)


def _run_scenario(scenario, folder, program):
    """Run a scenario, and assert that the account has the same resources afterwards."""
    for name in ("stage", "empty"):
        (folder / name).mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        if SCENARIOS[scenario] not in DIAGNOSED:  # the others show that bystanders are left alone
            start_cluster(stage)
        tester = Tester(stage, folder / "empty", program)
        before = list_account_resources(stage.world)
        SCENARIOS[scenario](tester)
        changed = list_account_resources(stage.world) ^ before
        assert not changed, changed


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    default = Path(sys.executable).with_name("quorumshift")
    _run_scenario(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]) if sys.argv[3:] else default)
