"""What reaches a pager, that each page is resolved, and that the commands say the same."""

import contextlib
import json
import re
import shlex

import pytest

from tests.adapters.aws.api import refusal
from tests.engines.rolling.scenarios import (
    BOTH,
    CRASHES,
    DEPLOY,
    HOUR,
    followers,
    hang,
    node,
    subjects,
    troubles,
)
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


@pytest.fixture
def cluster(tmp_path):
    """Opens a terminal. Each of its messages must have a known event."""
    with contextlib.ExitStack() as stack:
        opened = []

        def open_(shape, faults=""):
            opened.append(stack.enter_context(terminal(shape, tmp_path, faults)))
            return opened[-1]

        yield open_
        for at in opened:
            assert "other" not in {sent["event"] for sent in at.world.aws.attributes}, subjects(at)


def wake(at, *tasks):
    for task in tasks:
        node(at, task).up = True
    at.world.service.touch()


def metric(output, name):
    lines = (json.loads(line) for line in output.splitlines() if '"_aws"' in line)
    return [line[name] for line in lines if name in line]


@pytest.mark.parametrize("fault", ["", CRASHES])
def test_a_deployment_pages_nobody_even_if_it_is_rolled_back(cluster, fault):
    at = cluster("static,outside", fault)
    at.somebody_deploys()
    at.wait(HOUR)
    severity, event = ("warning", "rolled-back") if fault else ("info", "deployed")
    assert at.world.aws.attributes[-1] == {"severity": severity, "event": event, "guard": "shop"}
    assert troubles(at) == []


@BOTH
def test_each_loss_of_the_quorum_pages_and_is_resolved(cluster, shape):
    at = cluster(shape)
    at.wait(700)
    tasks = followers(at)
    for times in (1, 2):
        for task in tasks:
            hang(at, task)
        at.wait(900)
        assert at.json(0, "status")["quorum"] is False
        wake(at, *tasks)
        at.wait(900)
        assert troubles(at) == ["outage open", "outage over"] * times
        assert "The cluster is available. 3 of 3" in at.message("")
    at.world.watcher.wrong.clear()  # the test itself has taken the quorum


def test_an_unreachable_node_pages_and_is_never_called_down(cluster):
    at = cluster("static")
    at.wait(5)
    hang(at, task := followers(at)[0])
    at.wait(1200)
    for text in (at.message("is not healthy"), at.run(0, "status")):
        assert "unreachable" in text
        assert " down" not in text
    wake(at, task)
    at.wait(600)
    assert troubles(at) == ["unhealthy open", "unhealthy over"]


def test_the_tolerance_is_a_metric_at_rest(cluster, capsys):
    at = cluster("static")
    at.wait(700)
    for task in followers(at):
        hang(at, task)
        at.wait(600)
    assert metric(capsys.readouterr().out, "Tolerance") == [1, 0, -1]
    at.world.watcher.wrong.clear()


def test_a_hold_only_warns_and_its_end_is_reported(cluster, capsys):
    at = cluster("double,outside,hold", CRASHES)
    at.somebody_deploys()
    at.until(lambda: "still held" in subjects(at))
    at.run(0, "stop --no-wait")
    at.wait(HOUR)
    assert troubles(at, "warning") == ["held open", "held open", "held over"]
    assert "not-guarded open" not in troubles(at)
    assert {*metric(capsys.readouterr().out, "GuardGaps")} == {0}


def test_after_a_late_failure_the_advice_has_its_reason_until_the_all_clear(cluster):
    at = cluster("static")
    at.run(0, DEPLOY)
    hang(at, task := at.world.service.tasks[0])
    at.until(lambda: troubles(at))
    at.run(0, f"replace {task.set.group} --yes")
    at.wait(60)
    status = at.json(0, "status")
    assert (status["tolerance"], status["nextCommand"]) == (1, "quorumshift rollback")
    assert re.search(rf"Shortly after deployment \S+, {task.set.group} ", status["next"])
    at.until(lambda: len(troubles(at)) > 1)
    assert troubles(at) == ["failed-late open", "failed-late over"]
    assert at.json(0, "status")["next"] == "nothing"


def test_a_node_that_is_replaced_during_the_watch_has_not_failed(cluster):
    at = cluster("double")
    at.run(0, DEPLOY)
    at.run(0, f"replace {at.world.service.staying[0].address} --yes --no-wait")
    for _ in range(8):
        at.wait(90)
        assert not re.search("rollback|replace", at.json(0, "status")["next"])
    assert troubles(at) == []


def test_a_deleted_table_is_named_with_a_command_that_mends_it(cluster):
    at = cluster("static,outside")
    at.wait(700)
    aws = at.world.aws
    working = dict(aws.operations["dynamodb"])

    def gone(**_):
        raise refusal("ResourceNotFoundException")

    aws.operations["dynamodb"].update(dict.fromkeys(working, gone))
    at.world.update_all(at.world.register("first"))
    at.wait(1200)
    advice = at.json(0, "status")["next"]
    assert "The guard's DynamoDB table is missing" in advice
    command = advice.split("`")[1]
    assert shlex.split(command)[:3] == ["aws", "dynamodb", "create-table"]
    assert command in at.message("is not guarded")
    aws.tables.items.clear()
    aws.operations["dynamodb"].update(working)
    at.wait(HOUR)
    assert at.revisions() == ["12"] * 3
    assert troubles(at) == ["not-guarded open", "not-guarded over"]


@pytest.mark.parametrize(
    ("shape", "ending", "pages"),
    [("static,outside", "rolled back", []), ("static,outside,hold", "held", ["unhealthy open"])],
)
def test_a_canary_that_never_joins_pages_only_if_it_is_held(cluster, shape, ending, pages):
    at = cluster(shape, "bad:joins@0")
    at.wait(500)  # so that two scheduled health checks see the canary down
    at.somebody_deploys()
    at.wait(1400)
    assert any(subject.startswith(ending) for subject in subjects(at))
    assert troubles(at) == pages
