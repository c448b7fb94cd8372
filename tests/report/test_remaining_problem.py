"""The CLI and the GitHub action don't report a plain success while the service is still down."""

import io
from unittest.mock import Mock

import pytest

from quorumshift.cli.action.follow import ExecutionFollower
from quorumshift.domain.messages.remaining_problem import find_remaining_problem
from quorumshift.domain.serialization import to_json
from quorumshift.report.render.github import JobLog
from tests.domain.cluster.alarmed import NOSPACE, observe_with_errors
from tests.domain.handover.model.worlds import observe
from tests.report.recorded import replay_recording

PROBLEMS = pytest.mark.parametrize(
    ("cluster", "summary", "command"),
    [
        pytest.param(observe((), 3), "the cluster has no data", "quorumshift recover", id="empty"),
        pytest.param(
            observe_with_errors(NOSPACE),
            "the cluster rejects writes",
            "quorumshift manual recovery#the-database-is-full",
            id="full",
        ),
    ],
)


def replay_success(cluster):
    """Replay a successful deployment that left the cluster in this state."""
    replay = replay_recording("deployed")
    if problem := find_remaining_problem(cluster, started_empty=True, is_deployed=True):
        document = replay.timeline.position.document
        document["outcome"]["problem"] = to_json(problem)
        replay.timeline.set_data(document)
    return replay


def finish_job(replay):
    """Return the action's exit code and log."""
    log = io.StringIO()
    exit_code = ExecutionFollower(Mock(), {}, JobLog(log)).finish(replay.record)
    return exit_code, log.getvalue()


@PROBLEMS
def test_the_cli_prints_the_problem_and_the_next_command(cluster, summary, command):
    replay = replay_success(cluster)
    assert replay.page.startswith(f"Deployed ({summary})\n")
    assert f"\n  next       {command}\n" in replay.page
    assert replay.record.next == replay.record.problem.command == command


@PROBLEMS
def test_the_action_passes_with_a_warning(cluster, summary, command):
    replay = replay_success(cluster)
    exit_code, log = finish_job(replay)
    assert exit_code == 0
    (annotation,) = log.splitlines()
    assert annotation.startswith("::warning ")
    assert summary in annotation
    assert f"`{command}`" in annotation
    heading, _, details = replay.markdown().partition("\n")
    assert heading.startswith("## ⚠️ Deployed")
    assert summary in heading
    assert f"| next | {command}" in details.replace("\\", "")


def test_a_healthy_cluster_is_a_plain_success():
    replay = replay_success(observe_with_errors())
    assert replay.page.startswith("Deployed\n")
    assert finish_job(replay)[1].startswith("::notice ")
