"""What people read when the quorum is lost."""

from __future__ import annotations

import shlex
from dataclasses import replace

from quorumshift.cli.main import parser
from quorumshift.domain.messages.notice import quorum_lost, voter_lines
from tests.domain.cluster.test_state import lost, without_quorum

LOGS = {"b1": (7, 1203), "b5": (7, 1204)}


def test_it_says_what_is_left_who_has_the_longest_log_and_what_not_to_do() -> None:
    message = quorum_lost("sample", lost(without_quorum(5, silent="b2", gone="b3 b4", logs=LOGS)))
    assert message.subject == "sample: the Raft cluster has lost its quorum"
    for line in (
        "  b5 answers; its log ends at term 7, index 1,204, the longest known",
        "  b1 answers; its log ends at term 7, index 1,203",
        "  b2 does not answer, but its task runs",
        "  b3 is gone: its task has ended, and its disk with it",
    ):
        assert line in message.message.splitlines()
    for sentence in ("do not deploy", "do not scale in", "do not remove members by hand"):
        assert sentence in message.message


def test_only_a_quorum_that_can_come_back_is_said_to_come_back() -> None:
    hope = "comes back by itself"
    assert hope in quorum_lost("sample", lost(without_quorum(3, silent="b2 b3"))).message
    assert hope not in quorum_lost("sample", lost(without_quorum(3, gone="b2 b3"))).message


def test_its_commands_can_be_typed() -> None:
    lines = quorum_lost("sample", lost(without_quorum(3, gone="b2 b3"))).message.splitlines()
    commands = [line.split("  ")[1] for line in lines if line.startswith("  quorumshift ")]
    assert commands
    for command in commands:
        parser().parse_args(shlex.split(command)[1:])


def test_it_counts_the_voters_that_answer() -> None:
    for gone, says in (
        ("b2 b3 b4 b5", "1 of 5 voters answers"),
        ("b3 b4 b5", "2 of 5 voters answer"),
    ):
        said = quorum_lost("sample", lost(without_quorum(5, gone=gone)))
        assert f": {says}, and 3 must agree." in said.message


def test_a_task_that_was_told_to_stop_still_runs() -> None:
    found = lost(without_quorum(3, silent="b2 b3"))
    b2, b3 = (replace(node, ready=False) for node in found.unreachable)
    assert list(voter_lines(replace(found, unreachable=(b2, replace(b3, stopping=True)))))[1:] == [
        "b2 does not answer, but its task is not ready",
        "b3 does not answer, but its task runs",
    ]
