"""Tests unattended OpenTofu deployments of good and bad versions of a real server under load.

The test runs each of ``STEPS``. To run them by hand:

python -m guard_tests.deployment_tools.test_bad_versions zookeeper FOLDER [good late-crash
default-percentages]
"""

import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from awsstage.cloudmap import registry as cloud_map
from awsstage.core.preflight import CannotStart
from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.stage import Stage
from guard_tests.deployment_tools.progress import SPEED, print_event
from guard_tests.deployment_tools.team import EtcdTeam, ZooKeeperTeam
from guard_tests.deployment_tools.tofu import TOFU_BINARY
from quorumshift_rehearsal.membership_events import report_membership
from quorumshift_rehearsal.rolling.late_failure import CRASH, LateFailure
from quorumshift_rehearsal.samples import ROOT
from quorumshift_rehearsal.stock import stock_server

TEAMS = {team.server: team for team in (ZooKeeperTeam, EtcdTeam)}


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.skipif(not TOFU_BINARY.exists(), reason="scripts/tofu.sh has not installed OpenTofu")
@pytest.mark.parametrize("server", TEAMS)
def test_good_and_bad_opentofu_deployments_keep_the_quorum_and_lose_no_writes(server, tmp_path):
    """The scenario runs in a subprocess, because a process can hold only one simulated AWS
    account."""
    try:
        server == "etcd" or stock_server(server).version()
    except CannotStart as error:
        pytest.skip(str(error))
    command = [
        sys.executable,
        "-m",
        "guard_tests.deployment_tools.test_bad_versions",
        server,
        tmp_path,
    ]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def deploy_and_check_notification(team, tag, *percentages):
    """Deploy ``tag``, and check the final notification against the tasks that are running.

    Return the notification's subject and full text.
    """
    before, began = set(team.tasks()), team.world.events.now()
    code = team.apply_and_wait(tag, *percentages)
    team.wait(lambda: set(team.tasks()) != before and team.is_at_rest(), f"the end of {tag}")
    notification = [event for event in team.world.events.all("notification") if event.at > began][
        -1
    ]
    message = " ".join(f"{notification.text}\n{notification.data['message']}".split())
    print(message)
    assert (code == 0) == ("deployed" in notification.text), (code, notification.text)
    running_revisions = {
        task.task_definition["taskDefinitionArn"].rpartition("/")[2] for task in team.tasks()
    }
    reported = re.search(r"Now running: (.*?)\. ", message)
    revision = r"([\w-]+:\d+) (?:at sha256:\w+ )?\(\d+ tasks?\)"
    assert set(re.findall(revision, reported[1])) == running_revisions, (message, running_revisions)
    assert team.run("verify").startswith("Healthy")
    return notification.text, message


def good(team):
    """Check that a healthy version is deployed."""
    subject, _ = deploy_and_check_notification(team, "v2", team.percentages)
    assert team.versions() == {"v2"}, subject
    assert "deployed" in subject, subject


def late_crash(team):
    """Check that a version that starts and later crashes is rolled back."""
    before = team.versions()
    failure = LateFailure(team.world, team.stage.ecs, team.observer, CRASH)
    with failure.in_effect():
        subject, message = deploy_and_check_notification(team, "v3", team.percentages)
    assert failure.count
    assert re.search(r"Rolled back to \S+: \S+:v3 failed", message), message
    assert team.versions() == before, subject
    assert "rolled back" in subject, subject


def default_percentages(team):
    """Deploy with ECS's default percentages, 100/200.

    They're safe for a single service. With one service per node, ECS starts a twin of each node, so
    the guard must roll back.
    """
    before = team.versions()
    subject, message = deploy_and_check_notification(team, "v4")
    if len(team.services) == 1:
        assert team.versions() == {"v4"}, subject
        assert "deployed" in subject, subject
    else:
        assert team.versions() == before, subject
        assert "rolled back" in subject, subject
        assert "maximumPercent" in message


STEPS = {step.__name__.replace("_", "-"): step for step in (good, late_crash, default_percentages)}


def run_scenario(server, folder, steps):
    for name in ("stage", "team"):
        (folder / name).mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        stage.ecs.stage_variables = False
        stage.listen(print_event)
        team = TEAMS[server](stage, folder / "team")
        team.create()
        report_membership(stage.world, team.observer)
        for step in steps:
            stage.world.events.say("stage", step)
            STEPS[step](team)
        writes, quorum = team.load.finish(), team.observer.finish()
        print(f"{writes.acknowledged} writes acknowledged, {writes.failed} requests failed")
        assert (writes.lost, writes.unreadable, quorum.quorum_lost_seconds) == (0, 0, 0)
        assert writes.acknowledged > 100 * len(steps)
        assert stage.events("error") == []


def build_records_newest_first(records=cloud_map._build_records):
    """Reverse the DNS answers, so that twins find each other and form a second cluster.

    Real DNS may answer in any order.
    """
    return {name: addresses[::-1] for name, addresses in records().items()}


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    with mock.patch.object(cloud_map, "_build_records", build_records_newest_first):
        run_scenario(sys.argv[1], Path(sys.argv[2]), sys.argv[3:] or STEPS)
