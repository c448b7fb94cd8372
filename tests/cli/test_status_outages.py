"""Tests that ``status`` is never calm during an outage."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.reconciler.bootstrap import (
    BootstrapRecord,
    BootstrapState,
    TaskStatus,
    decide_bootstrap_step,
    has_no_data,
)
from quorumshift.report.read.status import check_total_loss
from quorumshift.report.render.status import format_status_page
from tests.adapters.aws.api import make_client_error
from tests.cli.simulated import on_call as scenarios
from tests.cli.simulated.on_call import faults, shell
from tests.cli.simulated.shell import BLUE_GREEN, GUARDED
from tests.cli.test_status_problems import BOOTSTRAPPED, UNFORMED, Account
from tests.crash.aws import ALARM

__all__ = ["faults", "shell"]
pytestmark = pytest.mark.extended
in_every_layout = pytest.mark.parametrize("layout", [*BLUE_GREEN, *GUARDED])


@in_every_layout
def test_a_firing_alarm_decides_the_next_step_between_deployments(shell):
    assert shell.json(0, "status")["next"] == "nothing"
    assert " not firing" in shell.run(0, "status")
    shell.world.aws.alarms.add(ALARM)
    status = shell.json(0, "status")
    assert status["nextCommand"] == "quorumshift logs"
    assert ALARM in status["next"]
    assert "rollback" not in status["next"], "nothing has been deployed"
    assert [alarm["name"] for alarm in status["alarms"] if alarm["ringing"]] == [ALARM]
    assert f"alarm {ALARM} is FIRING: Threshold Crossed next run" in shell.run(0, "status")


@in_every_layout
def test_an_alarm_that_a_deployment_ignores_is_still_reported(shell):
    shell.world.aws.alarms.add(ALARM)
    shell.run(0, "deploy --image v2 --ignore-firing-alarms --no-wait")
    shell.until(lambda: len(shell.world.service.stopped) or len(scenarios.all_tasks(shell)) > 3)
    assert f"{ALARM} is FIRING" in shell.run(0, "status")
    shell.until_ended()
    shell.wait(60)
    assert "`quorumshift rollback`" in shell.json(0, "status")["next"]


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_an_alarm_that_is_off_in_the_deployment_group_is_still_reported(shell):
    shell.world.aws.listens = False
    shell.world.aws.alarms.add(ALARM)
    assert ALARM in shell.json(0, "status")["next"]


@in_every_layout
def test_unreadable_alarms_are_not_taken_for_quiet_ones(shell):
    def deny(**_):
        raise make_client_error("AccessDenied")

    shell.world.aws.operations["cloudwatch"]["describe_alarms"] = deny
    status = shell.json(0, "status")
    assert status["quorum"]
    assert status["alarmsUnchecked"]
    assert status["next"].startswith("check the alarms in CloudWatch")


@in_every_layout
def test_a_lost_quorum_comes_before_an_alarm_and_its_lost_voters_are_not_voting(shell):
    scenarios.suspend_invariants(shell)
    scenarios.hang(shell, *scenarios.voter_tasks(shell)[:2])
    advice = shell.json(0, "status")["next"]
    shell.world.aws.alarms.add(ALARM)
    status = shell.json(0, "status")
    assert status["next"] == advice
    assert status["tasks"] == "3 tasks, 1 voting (target 3); 2 voters stopped or unreachable"
    assert "logs `quorumshift logs` shows" in shell.run(0, "status")


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_total_loss_is_reported_only_if_every_task_says_that_it_is_empty(is_reachable):
    """The alert needs the same proof. An unreachable task may still have the data."""
    node = Node("10.0.0.1", Colour.BLUE, RaftRole.NON_MEMBER, task="a1", ready=True)
    cluster = ClusterObservation(
        at=0, nodes=(node,), desired=1, membership=MemberListSource.UNKNOWN
    )
    tasks = {node.address: TaskStatus("n1", data=False, fresh=True) if is_reachable else None}
    step = decide_bootstrap_step(BootstrapRecord(2, BootstrapState.RUNNING, 0), cluster, tasks)
    observed = replace(
        UNFORMED, health=replace(UNFORMED.health, no_data=has_no_data(cluster, tasks))
    )

    status = check_total_loss(Account(bootstrap="running").as_service(BOOTSTRAPPED), observed)
    assert (status.health.quorum is False) == bool(step.alert) == is_reachable
    if is_reachable:
        assert step.reason.startswith(status.health.verdict.sentence)
        assert status.advice.command == "quorumshift recover"
        assert "network" not in format_status_page(status)
    never_formed = Account(bootstrap="named").as_service(BOOTSTRAPPED)
    assert check_total_loss(never_formed, observed) == observed
