"""Tests an OpenTofu apply that updates a real ZooKeeper's services one at a time, under load.

The services are chained with ``depends_on``. To run the scenario by hand:

python -m guard_tests.deployment_tools.test_chain FOLDER
"""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from awsstage.core.preflight import CannotStart
from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.stage import Stage
from guard_tests.deployment_tools.progress import SPEED, print_event
from guard_tests.deployment_tools.team import NODES, ZooKeeperTeam
from guard_tests.deployment_tools.tofu import TOFU_BINARY
from quorumshift_rehearsal.deploying.execution import machine_arn
from quorumshift_rehearsal.samples import ROOT
from quorumshift_rehearsal.stock import stock_server


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.skipif(not TOFU_BINARY.exists(), reason="scripts/tofu.sh has not installed OpenTofu")
def test_chained_service_updates_bake_once_and_rollback_restores_every_service(tmp_path):
    """The scenario runs in a subprocess, because a process can hold only one simulated AWS
    account."""
    try:
        stock_server(ChainTeam.server).version()
    except CannotStart as error:
        pytest.skip(str(error))
    command = [sys.executable, "-m", "guard_tests.deployment_tools.test_chain", tmp_path]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == 0


class ChainTeam(ZooKeeperTeam):
    """Runs ZooKeeper in services that have ``depends_on`` and ``wait_for_steady_state``."""

    root_module = "chain.tf"

    def groups(self):
        """The security groups of each task."""
        return [set(task.groups) for task in self.tasks()]

    def executions(self):
        machine = machine_arn(self.configuration.names.deploy)
        listed = self.world.client("stepfunctions").list_executions(stateMachineArn=machine)
        return {execution["executionArn"] for execution in listed["executions"]}

    def baked(self, executions):
        """Return the nodes that these executions reported as baking."""
        pages = self.world.client("stepfunctions").get_paginator("get_execution_history")
        history = str([list(pages.paginate(executionArn=arn)) for arn in executions])
        return set(re.findall(r"([\w.-]+) is baking and must stay healthy for \d+ s", history))


def assert_replaces_all_nodes(team, description, command):
    """Run ``command``, and check that it replaces each node once and bakes only the first.

    Return the executions that it started.
    """
    old_tasks, executions, began = team.tasks(), team.executions(), team.world.events.now()
    earlier_tasks = set(team.stage.ecs.tasks())
    command()
    team.wait(team.is_at_rest, f"the end of {description}")
    executions = team.executions() - executions
    print(f"{description}: {team.world.events.now() - began:.0f} s, {len(executions)} executions")

    new_tasks = sorted(set(team.stage.ecs.tasks()) - earlier_tasks, key=lambda task: task.number)
    assert set(new_tasks) == set(team.tasks())
    assert team.baked(executions) == {new_tasks[0].service}
    second_stop = sorted(task.times["stoppingAt"] for task in old_tasks)[1]
    bake_seconds = (second_stop - new_tasks[0].times["startedAt"]).total_seconds()
    assert bake_seconds >= team.configuration.deployment.node_bake_seconds

    subjects = [event.text for event in team.stage.events("notification") if event.at > began]
    *parts, last = (subject for subject in subjects if "deployed" in subject)
    assert ["deployed in part" in part for part in parts] == [True] * (len(executions) - 1), parts
    assert "in part" not in last
    assert team.run("verify").startswith("Healthy")
    return executions


def apply_and_roll_back(team):
    """Apply a new image and an extra security group, and then roll both back.

    The second service is updated during the first service's bake. The third waits until that
    execution has ended, so it gets its own execution.
    """
    first = team.network.security_group
    second = team.world.client("ec2").create_security_group(
        GroupName="metrics", Description="metrics", VpcId=team.network.vpc
    )["GroupId"]
    watch = shlex.join([str(Path(sys.executable).with_name("quorumshift")), "watch"])
    team.tofu.set(more_groups=[second], step=watch)
    before = len(team.stage.events("deployment"))
    executions = assert_replaces_all_nodes(
        team, "the apply", lambda: team.apply("v2", team.percentages)
    )
    assert len(executions) > 1
    assert (team.versions(), team.groups()) == ({"v2"}, [{first, second}] * NODES)
    steps = [event.text.split()[-1] for event in team.stage.events("deployment")[before:]]
    assert steps == ["started", "SUCCESSFUL"] * NODES, "the services were not updated in turn"

    assert_replaces_all_nodes(team, "the rollback", lambda: team.run("rollback", "--yes"))
    assert (team.versions(), team.groups()) == ({"v1"}, [{first}] * NODES)


def run_scenario(folder):
    for name in ("stage", "team"):
        (folder / name).mkdir(parents=True)
    with Stage(folder / "stage", SPEED) as stage:
        stage.ecs.stage_variables = False
        stage.listen(print_event)
        team = ChainTeam(stage, folder / "team")
        team.create()
        apply_and_roll_back(team)
        writes, quorum = team.load.finish(), team.observer.finish()
        print(f"{writes.acknowledged} writes acknowledged, {writes.failed} requests failed")
        assert (writes.lost, writes.unreadable, quorum.quorum_lost_seconds) == (0, 0, 0)
        assert writes.acknowledged > 100
        assert stage.events("error") == []


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    run_scenario(Path(sys.argv[1]))
