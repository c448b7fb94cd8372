"""Tests argument validation in ``deploy`` and ``rollback``, and generated names and
descriptions."""

from datetime import UTC, datetime

import pytest

from quorumshift.cli.commands.deploy import MAX_NAME_LENGTH, build_execution_name
from quorumshift.cli.main import main
from quorumshift.domain.request.request import to_description


def run_expecting_error(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str]:
    """Run the CLI, assert that it prints only one line to stderr, and return the exit code and that
    line."""
    try:
        code = main(arguments)
    except SystemExit as exit:
        code = int(str(exit.code))
    output = capsys.readouterr()
    assert output.out == ""
    assert len(output.err.splitlines()) == 1
    return code, output.err


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("deploy",), "without a terminal; add --yes"),
        (("rollback", "--to", "app:3"), "without a terminal; add --yes"),
        (("deploy", "--yes", "--execution-name", "a b"), "--execution-name 'a b'"),
        (("deploy", "--yes", "--execution-name=-a"), "do not start with '-'"),
        (("deploy", "--yes", "--source", "x", "--task-definition", "y"), "cannot be used"),
        (("rollback", "--now", "--deployment-config", "x"), "not allowed with"),
        (("deploy", "--timeout", "soon"), "'soon' is not a valid duration"),
        (("deploy", "--yes", "--config", "/nowhere/q.toml"), "/nowhere/q.toml"),
        (("history", "--limit", "0"), "not a number from 1 to"),
    ],
)
def test_bad_usage_gets_one_line_and_exit_code_2(
    arguments: tuple[str, ...], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, said = run_expecting_error(capsys, *arguments)
    assert code == 2
    assert says in said


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("--image", "no image"), "image: 'no image' is not valid"),
        (("--source", "owner/name"), "source.repository"),
        (("--source", "owner/name@main"), "source.commit"),
        (("--task-definition", "newest"), "taskDefinition: 'newest'"),
        (("--deployment-config", "a b"), "deploymentConfig"),
        (("--image", ""), "image: must not be empty; specify what to deploy"),
        (("--image", "x", "--task-definition", "previous"), "cannot be used together"),
        (("--task-definition", "none.json"), "none.json: no such file"),
    ],
)
def test_a_bad_request_gets_one_line_and_exit_code_2(
    arguments: tuple[str, ...], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, said = run_expecting_error(capsys, "deploy", "--yes", *arguments)
    assert code == 2
    assert says in said


@pytest.mark.parametrize(
    ("message", "line"),
    [("\nFix\tit\r\n\r\nWhy.", "Fix it"), ("x" * 300, "x" * 199 + "…"), ("", "")],
)
def test_a_commit_message_becomes_a_one_line_description_of_at_most_200_characters(message, line):
    assert to_description(message) == line


def test_the_execution_name_is_built_from_the_time_and_the_initiator() -> None:
    at = datetime(2026, 11, 23, 6, 50, tzinfo=UTC)
    assert build_execution_name(at, "ada@host.example") == "20261123T065000Z-ada-host-example"
    assert build_execution_name(at, "") == "20261123T065000Z"
    assert len(build_execution_name(at, "x" * 200)) == MAX_NAME_LENGTH
