"""Tests switching between observe-only mode and an active guard, with real etcd under load.

python -m guard_tests.rehearsal.rolling.test_observing FOLDER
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
from awsstage.stage import Stage
from awsstage.testing.isolation import NO_ACCOUNT
from guard_tests.deployment_tools.progress import print_event
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift_rehearsal.counting.protocols import ETCD_JSON
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.playground import CLUSTER, NODES, deploy_all_at_once, start_cluster
from quorumshift_rehearsal.samples import ROOT
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for
from tests.rehearsal.commands.init_command import INIT

SPEED = 20
OBSERVE_ONLY = "observe_only = true"
READS = ("Describe", "Get", "List")


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_observe_only_mode_reports_the_outage_that_an_active_guard_prevents(tmp_path):
    """Runs ``run_scenario`` in a subprocess, because a process can have only one simulated AWS."""
    command = [sys.executable, "-m", "guard_tests.rehearsal.rolling.test_observing", tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


class Team:
    def __init__(self, stage, folder):
        self.stage, self.world, self.folder = stage, stage.world, folder
        self.ecs = stage.world.client("ecs")
        self.run(f"{INIT} --from-service {CLUSTER}/{','.join(NODES)}")
        self.file = folder / "quorumshift.toml"
        self.draft = self.file.read_text().replace(
            OBSERVE_ONLY, f"node_bake_seconds = 15\n{OBSERVE_ONLY}"
        )
        (folder / "libraries" / "python").mkdir(parents=True)

    def run(self, line, code=0):
        process = subprocess.run(
            [sys.executable, "-m", "quorumshift.cli.main", *line.split()],
            cwd=self.folder,
            env={**os.environ, **NO_ACCOUNT, **self.stage.variables},
            capture_output=True,
            text=True,
        )
        print(f"$ {line}\n{process.stdout}", flush=True)
        assert process.returncode == code, process.stderr
        assert "FAIL roles" not in process.stderr  # a failed check of the IAM roles
        return " ".join(process.stdout.split())

    def install(self, *, observes, code=0):
        self.file.write_text(self.draft if observes else self.draft.replace(OBSERVE_ONLY, ""))
        return self.run("install --yes --libraries libraries", code)

    def switch(self, *, observes):
        """Install in the given mode, and check the locks, the IAM permissions, and that no task
        restarted."""
        tasks = self.tasks()
        output = self.install(observes=observes)
        assert (NOT_GUARDED if observes else "Guarded: 3 of 3") in output
        assert self.tasks() == tasks
        locks = self.ecs.get_task_protection(cluster=CLUSTER, tasks=[*tasks])["protectedTasks"]
        assert sum(lock["protectionEnabled"] for lock in locks) == (0 if observes else 3)
        assert bool(self.rights_to_change_ecs()) is not observes

    def tasks(self):
        return {*self.ecs.list_tasks(cluster=CLUSTER)["taskArns"]}

    def rights_to_change_ecs(self):
        iam = self.world.client("iam")
        policies = [
            iam.get_role_policy(RoleName=role["RoleName"], PolicyName=name)["PolicyDocument"]
            for role in iam.list_roles()["Roles"]
            for name in iam.list_role_policies(RoleName=role["RoleName"])["PolicyNames"]
        ]
        verbs = re.findall(r'"(?:ecs|iam):([A-Z*][\w*]*)"', json.dumps(policies))
        return {verb for verb in verbs if not verb.startswith(READS)}

    def calls_that_change_ecs(self):
        calls = [call for call in self.stage.aws.calls.all() if call.service == "ecs"]
        assert any(call.caller for call in calls)
        return [call for call in calls if call.caller and not call.operation.startswith(READS)]

    def deploy_all_at_once(self, title, meanwhile=lambda: None):
        """Returns the message with this title, what the clients counted, and the true outage."""
        world, tasks = self.world, self.tasks()
        began = world.events.now()
        hosts = [f"{name}.{CLUSTER}.internal" for name in NODES]
        described = self.ecs.describe_tasks(cluster=CLUSTER, tasks=[*tasks])["tasks"]
        observer = Observer(world, world.directory, etcd=True)
        load = Load(
            world,
            f"http://{hosts[0]}:{CLIENT_PORT}",
            20,
            protocol=ETCD_JSON,
            instances=world.directory,
            first=described[0]["containers"][0]["imageDigest"],
            hosts=self.stage.ecs.cloud_map.hosts,
            names=",".join(hosts),
        )
        observer.start()
        load.start()
        self.run("status")
        deploy_all_at_once(self.stage)
        meanwhile()

        def messages():
            sent = world.events.all("notification")
            return [event for event in sent if event.at > began and title in event.text]

        wait_for(world, messages, f"the message {title!r}", 600)
        message = messages()[0].data["message"]
        counts, outage = load.finish(), observer.finish().quorum_lost_seconds
        print(f"{message}{counts.acknowledged} writes, {counts.failed} failed, outage {outage} s")
        assert self.tasks().isdisjoint(tasks)
        assert counts.acknowledged > 100
        return " ".join(message.split()), counts, outage


def run_scenario(team):
    team.switch(observes=True)
    assert NOT_GUARDED in team.run("list")
    message, counts, outage = team.deploy_all_at_once("observed a deployment")
    assert NOT_GUARDED in message
    assert "3 of 3 nodes were down at the same time" in message
    assert re.search("An active guard would have waited for [^;]+ before replacing node-", message)
    assert 0 < int(re.search(r"NO QUORUM for at least (\d+) s", message)[1]) <= outage + 1
    assert counts.failed
    assert team.calls_that_change_ecs() == []

    def cannot_go_back():
        assert "Cannot switch to observe-only mode" in team.install(observes=True, code=4)

    team.switch(observes=False)
    _, counts, outage = team.deploy_all_at_once(": deployed", cannot_go_back)
    assert (counts.lost, counts.unreadable, outage) == (0, 0, 0)
    assert team.calls_that_change_ecs()

    assert team.stage.events("error") == []

    team.switch(observes=True)
    assert "Removed" in team.run("uninstall --yes")
    # Lambda lets a running invocation of the guard finish. Its role keeps it from locking again.
    denied = "is not authorized to perform: ecs:"
    assert [event for event in team.stage.events("error") if denied not in event.text] == []


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    folder = Path(sys.argv[1])
    (folder / "stage").mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        stage.listen(print_event)
        start_cluster(stage)
        run_scenario(Team(stage, folder))
