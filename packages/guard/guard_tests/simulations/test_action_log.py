"""Tests that ``history --actions`` shows the guard's actions and operators' overrides.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``joining`` (one service whose new
nodes vote automatically), ``outside`` (another tool deploys), ``unbaked`` (no bake) and ``asks``
(approval is required). The first argument of ``run`` and ``json`` is the expected exit code.

In ``world``, ``first`` is the first ``deploy`` execution (``ended.at`` is its final state), and
``service`` is ECS.
"""

import json

import pytest

from guard_tests.simulations.scenarios import cluster, list_old_followers
from quorumshift.domain.errors import Transient
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.report.render.history import format_actions_page
from tests.crash.service import LOST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def read_logged_actions(cli, *keys):
    """Return these keys of each logged action, oldest first."""
    cli.wait(5)
    return [tuple(line[key] for key in keys) for line in cli.json(0, "history --actions")[::-1]]


def test_member_removal_by_the_reconciler_appears_in_its_log_and_in_history(cluster, capsys):
    cli = cluster("joining")
    assert cli.run(0, "history --actions") == "The guard has not logged any actions yet."
    task = list_old_followers(cli)[0]
    cli.world.service.end(task, LOST)
    cli.wait(60)
    printed = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    keys = ("action", "detail", "why", "by", "result")
    # `event` means that an ECS event triggered the reconciler.
    removal = ("remove", task.address, "The member's task has stopped.", "event", "ok")
    assert removal in [tuple(line[key] for key in keys) for line in printed]
    assert removal in read_logged_actions(cli, *keys)


def test_each_operator_override_is_logged_with_its_initiator_and_reason(cluster):
    cli = cluster("static,outside")
    cli.somebody_deploys()
    cli.wait(60)
    for line in ("pause", "resume --skip freeze --yes", "resume", "stop --no-wait"):
        cli.run(0, f"{line} --initiator Kim --reason latency")
    cli.until_ended()
    for line in ("unlock node-1 --yes", "resume"):
        cli.run(0, f"{line} --initiator Kim --reason latency")
    lines = read_logged_actions(cli, "action", "by", "why")
    kims = [action for action, *who in lines if who == ["Kim", "latency"]]
    assert kims == ["pause", "skip freeze", "resume", "stop", "unlock", "end unlock"]
    assert ("roll back", "Kim", "a stop was requested") in lines
    subjects = [why for action, _, why in lines if action == "message"]
    assert subjects == [subject for _, subject, _ in cli.world.aws.messages]
    # The columns are the action, its node, who took it, and why.
    assert "release node-2 guard The node can be replaced safely." in cli.run(
        0, "history --actions"
    )


def test_deployment_succeeds_even_if_the_action_log_cannot_be_written(cluster):
    cli = cluster("static,outside,unbaked")

    def refuse(**_):
        raise Transient("the log is down")

    cli.world.aws.operations["logs"]["create_log_stream"] = refuse
    cli.somebody_deploys()
    cli.until_ended()
    assert (cli.world.first.ended.at, read_logged_actions(cli, "action")) == ("Deployed", [])


def test_a_step_that_keeps_failing_is_logged_once_for_each_poll_with_its_error(cluster):
    cli = cluster("double,outside")

    def refuse(*_):
        raise Transient("no room")

    cli.world.raft.admit = refuse
    cli.somebody_deploys()
    cli.wait(60)
    assert 1 <= read_logged_actions(cli, "action", "result").count(("admit", "failed")) <= 3
    assert "FAILED: no room" in cli.run(0, "history --actions")


def test_snapshot_is_taken_again_between_the_approval_and_the_first_release(cluster):
    """``save@0`` enables snapshots."""
    cli = cluster("static,outside,asks,unbaked", "save@0")
    cli.somebody_deploys()
    cli.wait(100)
    assert "approve" in cli.json(0, "status")["next"]
    cli.run(0, "approve")
    cli.until_ended()
    order = [
        action
        for (action,) in read_logged_actions(cli, "action")
        if action in ("snapshot", "approve", "release")
    ]
    assert order == ["snapshot", "approve", "snapshot", "release", "release", "release"]
    # Successful snapshots send no notification.
    assert not any("snapshot" in subject for _, subject, _ in cli.world.aws.messages)


def test_actions_page_wraps_a_long_reason_and_omits_an_empty_one():
    actions = [LoggedAction(0, "pause", "r-1", why, "ada", "ok") for why in ("", "slow " * 20)]
    # The page is 60 columns wide. Skip its two heading lines.
    _, _, first, second, *reason = format_actions_page(actions, 60).splitlines()
    assert first == second == "1970-01-01 00:00:00  pause   r-1   ada"
    assert " ".join(reason).split() == ["slow"] * 20
    assert max(map(len, reason)) <= 60
