"""Runs the official etcd client through deployments of each etcd starter.

Each test installs one service and runs all the scenarios on it. It runs this module as a program,
because a process can hold only one simulated AWS. Pass ``-s`` to pytest to see the reports.
"""

import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.servers.statuses import leader_of, locate_member
from tests import etcd_releases
from tests.etcd_clients.program import EtcdClients
from tests.service_lifecycle.restoring import observe_cluster, wait_for, wait_until_whole
from tests.service_lifecycle.terminal import Terminal

ROLLED_BACK = 3
LEADER_CHANGE = re.compile("raft proposal dropped|etcdserver: (request timed out|leader changed)")
"""The errors of the writes that etcd drops while it transfers the leadership."""


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("engine", ["codedeploy", "ecs", "rolling"])
def test_clients_keep_their_guarantees_in_a_deployment_a_rollback_and_a_crash(engine, tmp_path):
    subprocess.run(
        [sys.executable, "-m", __name__, engine, tmp_path],
        cwd=etcd_releases.ROOT,
        env=os.environ | {"PATH": etcd_releases.build_path()},
        check=True,
    )


def list_voters(service):
    members = observe_cluster(service).members
    return {member.address for member in members if member.role is RaftRole.VOTER}


def wait_for_votes_to_move(service, old_voters, count):
    """Wait until this many new tasks vote, and as many old ones have lost their votes."""

    def have_moved():
        voters = list_voters(service)
        return min(len(voters - old_voters), len(old_voters - voters)) >= count

    wait_for(have_moved)


def deploy(service, terminal):
    old_voters = list_voters(service)
    terminal.run("quorumshift deploy --image v2 --yes")
    assert list_voters(service).isdisjoint(old_voters)


def roll_back_after_votes_have_moved(service, terminal):
    """Blue/green is stopped once green has the majority, and the guard after the first node."""
    is_blue_green = service.configuration.is_blue_green
    old_voters = list_voters(service)
    pause = "" if is_blue_green else "--approval-at before-handover"
    terminal.run(f"quorumshift deploy --image v3 --yes --no-wait {pause}")
    wait_for_votes_to_move(service, old_voters, 2 if is_blue_green else 1)
    new_voters = list_voters(service) - old_voters
    terminal.run("quorumshift stop", ROLLED_BACK)
    assert list_voters(service).isdisjoint(new_voters)


def kill_the_leader_during_a_deployment(service, terminal):
    old_voters = list_voters(service)
    terminal.run("quorumshift deploy --image v4 --yes --no-wait --execution-name crash")
    wait_for_votes_to_move(service, old_voters, 1)
    view = observe_cluster(service)
    _, leader = locate_member(leader_of(view), view)
    service.ecs.kill(service.ecs.task_at(leader))
    terminal.run("quorumshift watch crash")
    assert leader not in list_voters(service)


SCENARIOS = (deploy, roll_back_after_votes_have_moved, kill_the_leader_during_a_deployment)


def run_scenarios(service, terminal):
    """The clients run until the tasks that a scenario replaces have stopped."""
    for scenario in SCENARIOS:
        with EtcdClients.of(service) as clients:
            scenario(service, terminal)
            wait_until_whole(service, terminal, nodes=3)
        node_was_killed = scenario is kill_the_leader_during_a_deployment
        clients.report.check(node_was_killed)
        if not node_was_killed:
            assert all(map(LEADER_CHANGE.search, clients.report.failed_calls))


@contextlib.contextmanager
def install_starter(engine, folder, **variables):
    """Yield the service, whose tasks get these variables, and its operator's terminal."""
    from awsstage.core.quotas import RAISED
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    if engine == "rolling":
        terminal.run("quorumshift init --server etcd --engine rolling")
        terminal.edit_configuration({"environment.name": "dev", "deployment.node_bake_seconds": 1})
    else:
        terminal.run("quorumshift init --server etcd")
        # The blue tasks keep running for long enough that `stop` never comes too late.
        settings = {"deployment.engine": engine, "deployment.termination_wait_minutes": 5}
        terminal.edit_configuration(SETTINGS | settings)
    for name, value in variables.items():
        terminal.edit_configuration({f"service.environment.{name}": value})
    with EmptyAccount(terminal, quotas=RAISED) as service:
        ecr = service.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        for tag in ("v1", "v2", "v3", "v4"):
            service.push_image(tag)
        terminal.run("quorumshift install --yes")
        wait_until_whole(service, terminal, nodes=3)
        yield service, terminal


def main(engine, folder):
    with install_starter(engine, folder) as (service, terminal):
        run_scenarios(service, terminal)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
