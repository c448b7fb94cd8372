"""Tests the subject, layout, suggested commands and console link of notifications.

In the sample state, deployment d-1 replaces sample:11 with sample:12 (see samples.py).
``build_leaderless_cluster(3, silent="b2", gone="b3")`` has the voters b1 to b3, of which b2 doesn't
respond and b3's task has stopped.

The sample request deploys image v12 with the description "new menu", and was started by "run 7".
``MESSAGES`` builds sample notifications for the execution named ``one``. In ``ROLLED_BACK_STATE``,
the AfterInstall hook has failed with "RuntimeError: boom".
"""

import shlex
from dataclasses import replace

import pytest

from quorumshift.cli.main import build_parser
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.failure import Command
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.notice import (
    Notification,
    build_approval_notice,
    build_quorum_lost_notice,
    build_stuck_rollback_notice,
    build_watchdog_cleanup_notice,
    compose_notification,
    describe_voters,
    format_subject,
)
from tests.domain.cluster.lost_quorum import build_leaderless_cluster, require_lost_quorum
from tests.domain.messages.sample_notices import (
    CAUGHT_ERROR,
    EXECUTION,
    MESSAGES,
    ROLLED_BACK_STATE,
    build_verified_state,
)
from tests.domain.messages.samples import (
    ARN,
    FAILED_HOOK_RESULT,
    MESSAGE_BUILDER,
    build_deploy_state,
    build_failed_poll,
)


@pytest.mark.parametrize("which", MESSAGES)
def test_every_message_has_a_subject_a_deployment_id_and_a_console_link(which: str) -> None:
    said = MESSAGES[which]()
    first, *rest = said.message.splitlines()
    assert first == said.subject == format_subject(said.subject)
    link = f"https://eu-west-1.console.aws.amazon.com/states/home?region=eu-west-1#/v2/executions/details/{EXECUTION}"
    assert rest[-1] == f"Console: {link}"
    assert "deployment:  d-1" in rest
    # No missing values or raw templates.
    assert not [line for line in rest if "None" in line or "{" in line]


LONG_SUBJECT = "orders: failed (" + "Word" * 30 + ")"


@pytest.mark.parametrize(
    ("text", "subject"),
    [
        ("orders: zurückgerollt – 部署", "orders: zurückgerollt – 部署"),
        ("orders:\tfailed\r\n(\x1b[31mX\x07)", "orders: failed ( [31mX )"),
        ("a\u2028b\u202ec\ud800d", "a b c d"),
        ("x" * 99, "x" * 99),
        ("x" * 100, "x" * 98 + "…"),
        ("é" * 100, "é" * 98 + "…"),
        ("🚢" * 50, "🚢" * 49 + "…"),  # an emoji counts as two UTF-16 units
        ("five " * 20, ("five " * 20).strip()),
        ("five " * 21, "five " * 18 + "five…"),
        ("a" * 67 + " " + "b" * 40, "a" * 67 + "…"),  # a short partial word is dropped
        (LONG_SUBJECT, LONG_SUBJECT[:98] + "…"),  # one of over 30 characters is cut instead
    ],
)
def test_a_subject_is_valid_for_sns(text: str, subject: str) -> None:
    assert format_subject(text) == subject
    assert len(subject.encode("utf-16-le")) // 2 < 100


@pytest.mark.parametrize("which", MESSAGES)
def test_suggested_commands_are_accepted_by_the_cli_parser(which: str) -> None:
    lines = MESSAGES[which]().message.splitlines()
    commands = [line.split("  ")[1] for line in lines if line.startswith("  quorumshift ")]
    assert commands
    for command in commands:
        words = shlex.split(command)[1:]
        options = build_parser().parse_args(words)
        assert options.verb == words[0]
        assert getattr(options, "execution", "one") in ("one", "latest")


@pytest.mark.parametrize(
    ("running", "says"), [(True, "d-1 is being stopped"), (False, "d-1 has ended, and")]
)
def test_rolling_back_message_has_the_cause_deployment_status_and_target_revision(
    running: bool, says: str
) -> None:
    said = MESSAGE_BUILDER.rolling_back(
        DeployState.read({**ROLLED_BACK_STATE.data, "stop": {"wasRunning": running}}), Policy()
    )
    assert said.subject == "sample: rolling back (CheckFailed)"
    assert says in said.message
    assert "AfterInstall failed: RuntimeError: boom" in said.message
    assert "Traffic and any transferred votes return to sample:11" in said.message


def test_names_are_quoted_for_the_shell() -> None:
    odd = build_deploy_state(execution={"id": EXECUTION.replace(":one", ":it's me")})
    (line,) = [
        line
        for line in MESSAGE_BUILDER.started(odd).message.splitlines()
        if "quorumshift watch" in line
    ]
    assert shlex.split(line.partition("  follow")[0])[2] == "it's me"


def test_failure_message_can_be_built_from_the_error_alone() -> None:
    bare = MESSAGE_BUILDER.failed(
        DeployState.read({"failure": CAUGHT_ERROR}), "Nothing was touched", touched=False
    )
    assert bare.message.splitlines()[:3] == [
        "sample: failed (ClusterUnsafe)",
        "",
        "1 of 3 is down. Nothing was touched.",
    ]
    assert "Console" not in bare.message  # the state has no execution to link to
    assert ARN not in bare.message  # nor any revision


FULL_MESSAGE = """\
sample: done

request:     image v12
description: new menu
started by:  run 7
replaces:    d-0, which was preempted
from:        sample:11
to:          sample:12
image:       sample@sha256:1
traffic:     CodeDeployDefault.ECSAllAtOnce
build:       https://log
snapshot:    s3://kept/one.db
deployment:  d-1
rollback:    d-2
execution:   arn:execution

So it went.

Evidence:
  Raft cluster          pass  Three vote.
  BeforeInstall         pass  read at the end

Commands:
  quorumshift status                        look
"""


def test_a_message_has_every_fact_and_the_latest_evidence() -> None:
    known = build_deploy_state(
        room={"deployment": "d-0", "stopped": True},
        build={"log": "https://log"},
        saved={"location": "s3://kept/one.db"},
        rollback={"undo": "d-2"},
        verification={"reasons": ["Three vote.", "A detail."]},
        observation=build_failed_poll((FAILED_HOOK_RESULT,)),
        outcome={
            "checks": [{"name": "BeforeInstall", "passed": True, "reason": "read at the end"}]
        },
    )
    said = compose_notification(
        "sample",
        Headline(Event.DEPLOYED, "done"),
        known,
        "So it went.",
        [Command("quorumshift status", "look")],
    )
    assert said == Notification("sample: done", FULL_MESSAGE, Event.DEPLOYED)


def test_traffic_line_is_omitted_before_a_deployment_exists() -> None:
    assert (
        "traffic:"
        not in compose_notification(
            "sample", Headline(Event.FAILED, "failed"), build_deploy_state(deployment=None), "", ()
        ).message
    )


def test_revisions_that_are_not_known_are_called_old_and_new() -> None:
    # The third paragraph is the body, after the subject and the table of facts.
    text = MESSAGE_BUILDER.started(build_verified_state(revision=None)).message.split("\n\n")[2]
    assert text.startswith(
        "Deployment d-1 has started: the new revision will replace the old revision."
    )
    assert text.endswith("before the old tasks stop, the deployment rolls back.")


def test_notices_without_execution_state_identify_the_deployment_or_execution() -> None:
    for said, fact in (
        (
            build_approval_notice("sample", "d-1", "All is well.", "https://test", ""),
            "deployment:  d-1",
        ),
        (build_stuck_rollback_notice("sample", "d-1", "b1 is silent"), "deployment:  d-1"),
        (
            build_watchdog_cleanup_notice("sample", EXECUTION, "blue serves"),
            f"execution:   {EXECUTION}",
        ),
    ):
        assert said.message.split("\n\n")[1] == fact


# The notification for a lost quorum.


LOGS = {"b1": (7, 1203), "b5": (7, 1204)}  # each log's term and last index


def test_lost_quorum_notice_lists_the_voters_the_longest_log_and_a_warning() -> None:
    message = build_quorum_lost_notice(
        "sample",
        require_lost_quorum(build_leaderless_cluster(5, silent="b2", gone="b3 b4", logs=LOGS)),
    )
    assert message.subject == "sample: the Raft cluster has lost its quorum"
    for line in (
        "  b5 responded, and its log ends at term 7, index 1,204 (the longest known log)",
        "  b1 responded, and its log ends at term 7, index 1,203",
        "  b2 did not respond, and its task is running",
        "  b3 is gone: its task stopped and its disk was deleted",
    ):
        assert line in message.message.splitlines()
    warning = "Do not stop or restart tasks, deploy, scale in, or remove members manually."
    assert warning in message.message


def test_lost_quorum_notice_mentions_automatic_recovery_only_if_the_tasks_still_run() -> None:
    hope = "the quorum comes back automatically"
    assert (
        hope
        in build_quorum_lost_notice(
            "sample", require_lost_quorum(build_leaderless_cluster(3, silent="b2 b3"))
        ).message
    )
    assert (
        hope
        not in build_quorum_lost_notice(
            "sample", require_lost_quorum(build_leaderless_cluster(3, gone="b2 b3"))
        ).message
    )


def test_lost_quorum_commands_are_accepted_by_the_cli_parser() -> None:
    lines = build_quorum_lost_notice(
        "sample", require_lost_quorum(build_leaderless_cluster(3, gone="b2 b3"))
    ).message.splitlines()
    commands = [line.split("  ")[1] for line in lines if line.startswith("  quorumshift ")]
    assert commands
    for command in commands:
        build_parser().parse_args(shlex.split(command)[1:])


def test_lost_quorum_notice_counts_the_voters_that_responded() -> None:
    for gone, says in (
        ("b2 b3 b4 b5", "1 of 5 voters responded"),
        ("b3 b4 b5", "2 of 5 voters responded"),
    ):
        said = build_quorum_lost_notice(
            "sample", require_lost_quorum(build_leaderless_cluster(5, gone=gone))
        )
        assert f": {says} (3 required)." in said.message


def test_a_stopping_task_is_described_as_running_rather_than_not_ready() -> None:
    found = require_lost_quorum(build_leaderless_cluster(3, silent="b2 b3"))
    b2, b3 = (replace(node, ready=False) for node in found.unreachable)
    assert list(describe_voters(replace(found, unreachable=(b2, replace(b3, stopping=True)))))[
        1:
    ] == [
        "b2 did not respond, and its task is not ready",
        "b3 did not respond, and its task is running",
    ]
