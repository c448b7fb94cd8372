"""What the guard has done, and what operators have overruled, can be read back."""

import json

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.report.pages import format_actions_page
from tests.crash.service import LOST
from tests.engines.rolling.scenarios import cluster, followers

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def logged(at, *keys):
    """These keys of each action, oldest first."""
    at.wait(5)
    return [tuple(line[key] for key in keys) for line in at.json(0, "history --actions")[::-1]]


def test_a_member_that_a_reconciler_removes_is_in_its_log_and_in_the_history(cluster, capsys):
    at = cluster("joining")
    assert at.run(0, "history --actions") == "The guard has not logged any actions yet."
    task = followers(at)[0]
    at.world.service.end(task, LOST)
    at.wait(60)
    printed = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    keys = ("action", "detail", "why", "by", "result")
    removal = ("remove", task.address, "The member's task has stopped.", "event", "ok")
    assert removal in [tuple(line[key] for key in keys) for line in printed]
    assert removal in logged(at, *keys)


def test_each_overruling_is_logged_with_its_name_and_reason(cluster):
    at = cluster("static,outside")
    at.somebody_deploys()
    at.wait(60)
    for line in ("pause", "resume --skip freeze --yes", "resume", "stop --no-wait"):
        at.run(0, f"{line} --initiator Kim --reason latency")
    at.until_ended()
    for line in ("unlock node-1 --yes", "resume"):
        at.run(0, f"{line} --initiator Kim --reason latency")
    lines = logged(at, "action", "by", "why")
    kims = [action for action, *who in lines if who == ["Kim", "latency"]]
    assert kims == ["pause", "skip freeze", "resume", "stop", "unlock", "end unlock"]
    assert ("roll back", "Kim", "a stop was requested") in lines
    subjects = [why for action, _, why in lines if action == "message"]
    assert subjects == [subject for _, subject, _ in at.world.aws.messages]
    assert "release node-2 guard The node can be replaced safely." in at.run(0, "history --actions")


def test_a_log_that_fails_stops_no_action(cluster):
    at = cluster("static,outside,unbaked")

    def refuse(**_):
        raise Transient("the log is down")

    at.world.aws.operations["logs"]["create_log_stream"] = refuse
    at.somebody_deploys()
    at.until_ended()
    assert (at.world.first.ended.at, logged(at, "action")) == ("Deployed", [])


def test_a_step_that_keeps_failing_is_logged_once_for_each_poll_with_its_error(cluster):
    at = cluster("double,outside")

    def refuse(*_):
        raise Transient("no room")

    at.world.raft.admit = refuse
    at.somebody_deploys()
    at.wait(60)
    assert 1 <= logged(at, "action", "result").count(("admit", "failed")) <= 3
    assert "FAILED: no room" in at.run(0, "history --actions")


def test_the_snapshot_comes_between_the_approval_and_the_first_node(cluster):
    at = cluster("static,outside,asks,unbaked", "save@0")
    at.somebody_deploys()
    at.wait(100)
    assert "approve" in at.json(0, "status")["next"]
    at.run(0, "approve")
    at.until_ended()
    order = [
        action for (action,) in logged(at, "action") if action in ("snapshot", "approve", "release")
    ]
    assert order == ["snapshot", "approve", "snapshot", "release", "release", "release"]
    assert not any("snapshot" in subject for _, subject, _ in at.world.aws.messages)


def test_a_long_reason_is_folded_and_a_missing_one_takes_no_line():
    actions = [LoggedAction(0, "pause", "r-1", why, "ada", "ok") for why in ("", "slow " * 20)]
    _, _, first, second, *reason = format_actions_page(actions, 60).splitlines()
    assert first == second == "1970-01-01 00:00:00  pause   r-1   ada"
    assert " ".join(reason).split() == ["slow"] * 20
    assert max(map(len, reason)) <= 60
