"""Tests which problems *page* (send a critical alert), that each alert resolves, and that
``status`` agrees.

``outage open`` is an alert, and ``outage over`` resolves it.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys)
and ``hold`` (a failed deployment is held). ``BOTH_SHAPES`` is the first two. Faults include
``bad:joins`` (new nodes never join) and ``CRASHES`` (new voters crash after 60 seconds). Revision
11 is the old one, and new ones start at 12. The first argument of ``run`` and ``json`` is the
expected exit code.

In ``world``, ``service`` is ECS (``staying``: the tasks that aren't stopping), ``aws.attributes``
has each notification's SNS attributes, and ``watcher.wrong`` has the violated invariants, which
fail the test unless cleared. ``task.set.group`` is a task's service. ``message(TEXT)`` is the last
notification with TEXT in its subject. The periodic reconciler runs every 600 seconds.
"""

import contextlib
import json
import re
import shlex

import pytest

from guard_tests.simulations.scenarios import (
    BOTH_SHAPES,
    CRASHES,
    DEPLOY,
    HOUR,
    get_node,
    hang_task,
    list_alerts,
    list_old_followers,
    list_subjects,
)
from guard_tests.simulations.terminal import terminal
from tests.adapters.aws.api import make_client_error

pytestmark = pytest.mark.extended


@pytest.fixture
def cluster(tmp_path):
    """Return a function that opens a ``Terminal``. Afterwards, check that every notification had a
    known event type."""
    with contextlib.ExitStack() as stack:
        opened = []

        def open_(shape, faults=""):
            opened.append(stack.enter_context(terminal(shape, tmp_path, faults)))
            return opened[-1]

        yield open_
        for cli in opened:
            assert "other" not in {sent["event"] for sent in cli.world.aws.attributes}, (
                list_subjects(cli)
            )


def recover_nodes(cli, *tasks):
    for task in tasks:
        get_node(cli, task).up = True
    cli.world.service.touch()


def read_metric_values(output, name):
    lines = (json.loads(line) for line in output.splitlines() if '"_aws"' in line)
    return [line[name] for line in lines if name in line]


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param("", id="good version"),
        pytest.param(CRASHES, id="the new version crashes as a voter"),
    ],
)
def test_a_deployment_pages_nobody_even_if_it_is_rolled_back(cluster, fault):
    cli = cluster("static,outside", fault)
    cli.somebody_deploys()
    cli.wait(HOUR)
    severity, event = ("warning", "rolled-back") if fault else ("info", "deployed")
    assert cli.world.aws.attributes[-1] == {"severity": severity, "event": event, "guard": "shop"}
    assert list_alerts(cli) == []


@BOTH_SHAPES
def test_each_loss_of_the_quorum_pages_and_is_resolved(cluster, shape):
    cli = cluster(shape)
    cli.wait(700)
    tasks = list_old_followers(cli)
    for times in (1, 2):
        for task in tasks:
            hang_task(cli, task)
        cli.wait(900)
        assert cli.json(0, "status")["quorum"] is False
        recover_nodes(cli, *tasks)
        cli.wait(900)
        assert list_alerts(cli) == ["outage open", "outage over"] * times
        assert "The cluster is available. 3 of 3" in cli.message("")
    cli.world.watcher.wrong.clear()  # the test caused the quorum loss


def test_an_unreachable_node_pages_and_is_never_called_down(cluster):
    cli = cluster("static")
    cli.wait(5)
    hang_task(cli, task := list_old_followers(cli)[0])
    cli.wait(1200)
    for text in (cli.message("is not healthy"), cli.run(0, "status")):
        assert "unreachable" in text
        assert " down" not in text
    recover_nodes(cli, task)
    cli.wait(600)
    assert list_alerts(cli) == ["unhealthy open", "unhealthy over"]


def test_tolerance_metric_is_published_between_deployments(cluster, capsys):
    cli = cluster("static")
    cli.wait(700)
    for task in list_old_followers(cli):
        hang_task(cli, task)
        cli.wait(600)
    # One value for each reconciler run: with no, one and two of the three voters hung.
    assert read_metric_values(capsys.readouterr().out, "Tolerance") == [1, 0, -1]
    cli.world.watcher.wrong.clear()


def test_a_hold_only_warns_and_its_end_is_reported(cluster, capsys):
    cli = cluster("double,outside,hold", CRASHES)
    cli.somebody_deploys()
    cli.until(lambda: "still held" in list_subjects(cli))
    cli.run(0, "stop --no-wait")
    cli.wait(HOUR)
    # The second alert is the "still held" reminder.
    assert list_alerts(cli, "warning") == ["held open", "held open", "held over"]
    assert "not-guarded open" not in list_alerts(cli)
    # `GuardGaps` counts the problems that leave the quorum unguarded. A hold isn't one.
    assert {*read_metric_values(capsys.readouterr().out, "GuardGaps")} == {0}


def test_status_advises_rollback_after_a_post_deployment_failure_until_it_resolves(cluster):
    cli = cluster("static")
    cli.run(0, DEPLOY)
    hang_task(cli, task := cli.world.service.tasks[0])
    cli.until(lambda: list_alerts(cli))
    cli.run(0, f"replace {task.set.group} --yes")
    cli.wait(60)
    status = cli.json(0, "status")
    assert (status["tolerance"], status["nextCommand"]) == (1, "quorumshift rollback")
    assert re.search(rf"Shortly after deployment \S+, {task.set.group} ", status["next"])
    cli.until(lambda: len(list_alerts(cli)) > 1)
    assert list_alerts(cli) == ["failed-late open", "failed-late over"]
    assert cli.json(0, "status")["next"] == "nothing"


def test_replacing_a_node_just_after_a_deployment_is_not_reported_as_a_failure(cluster):
    cli = cluster("double")
    cli.run(0, DEPLOY)
    cli.run(0, f"replace {cli.world.service.staying[0].address} --yes --no-wait")
    for _ in range(8):
        cli.wait(90)
        # After a real failure, `status` would advise one of these commands.
        assert not re.search("rollback|replace", cli.json(0, "status")["next"])
    assert list_alerts(cli) == []


def test_deleted_dynamodb_table_is_reported_with_the_command_to_recreate_it(cluster):
    cli = cluster("static,outside")
    cli.wait(700)
    aws = cli.world.aws
    working = dict(aws.operations["dynamodb"])

    def gone(**_):
        raise make_client_error("ResourceNotFoundException")

    aws.operations["dynamodb"].update(dict.fromkeys(working, gone))
    cli.world.update_all(cli.world.register("first"))
    cli.wait(1200)
    advice = cli.json(0, "status")["next"]
    assert "The guard's DynamoDB table is missing" in advice
    command = advice.split("`")[1]
    assert shlex.split(command) == ["quorumshift", "install", "--restore-deleted"]
    assert command in cli.message("is not guarded")
    aws.tables.items.clear()
    aws.operations["dynamodb"].update(working)
    cli.wait(HOUR)
    assert cli.revisions() == ["12"] * 3
    assert list_alerts(cli) == ["not-guarded open", "not-guarded over"]


@pytest.mark.parametrize(
    ("shape", "ending", "pages"),
    [
        pytest.param("static,outside", "rolled back", [], id="the guard may roll back"),
        pytest.param(
            "static,outside,hold", "held", ["unhealthy open"], id="the guard may only hold"
        ),
    ],
)
def test_a_canary_that_never_joins_pages_only_if_it_is_held(cluster, shape, ending, pages):
    cli = cluster(shape, "bad:joins@0")
    cli.wait(500)  # so that two scheduled health checks see the canary down
    cli.somebody_deploys()
    cli.wait(1400)
    assert any(subject.startswith(ending) for subject in list_subjects(cli))
    assert list_alerts(cli) == pages


def test_a_failed_rollback_pages_at_once_and_resolves_only_when_the_nodes_are_healthy(cluster):
    """With ``decayed``, no new task of the old version can start."""
    cli = cluster("static,outside", "decayed@0 bad:crashes@0")
    cli.somebody_deploys()
    cli.until(lambda: any("RollbackFailed" in subject for subject in list_subjects(cli)))
    assert list_alerts(cli) == ["held open"]
    cli.wait(700)
    assert list_alerts(cli) == ["held open"]
    assert list_alerts(cli, "warning") == []
    cli.world.service.bad.clear()
    cli.world.update_all(cli.world.register("fix"))
    cli.until(lambda: "held over" in list_alerts(cli))
