"""Tests ``quorumshift logs`` against simulated clusters of both modes."""

import itertools
import json
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import logs as command
from quorumshift.cli.main import build_parser, main
from quorumshift.domain.arns import arn_suffix
from tests.adapters.aws.api import make_client_error
from tests.cli.simulated import on_call as scenarios
from tests.cli.simulated.on_call import faults, shell
from tests.cli.simulated.shell import BLUE_GREEN, GUARDED, PER_NODE
from tests.cli.task_output import TaskOutput
from tests.report.schema_validation import list_schema_errors

__all__ = ["faults", "shell"]
pytestmark = pytest.mark.extended
in_every_layout = pytest.mark.parametrize("layout", [*BLUE_GREEN, *GUARDED])
in_blue_green = pytest.mark.parametrize("layout", ["codedeploy"])


@pytest.fixture
def output(shell):
    return TaskOutput(shell.world)


def read_lines(shell, options=""):
    """Run ``logs``, and return its JSON documents."""
    lines = [*map(json.loads, shell._run(0, f"logs {options} --output json")[0].splitlines())]
    assert not [error for line in lines for error in list_schema_errors("logs", line)]
    return lines


def read_messages(shell, options=""):
    return [line["message"] for line in read_lines(shell, options)]


@in_every_layout
def test_lines_are_merged_by_time_and_labelled(shell, output, layout):
    tasks = scenarios.all_tasks(shell)
    for number in range(6):
        shell.wait(1)
        output.write(tasks[number % 3], f"line {number}")
    lines = read_lines(shell, "--grep ^LINE")
    assert [line["message"] for line in lines] == [f"line {number}" for number in range(6)]
    assert [line["task"] for line in lines] == [arn_suffix(task.arn) for task in tasks] * 2
    nodes = ["node-1", "node-2", "node-3"] if layout == PER_NODE else [t.address for t in tasks]
    assert [line["node"] for line in lines] == nodes * 2
    assert {line["revision"] for line in lines} == {"sample:11"}


@in_every_layout
@pytest.mark.parametrize("hours", [0, 2], ids=["ECS knows the old tasks", "ECS has forgotten them"])
def test_stopped_tasks_keep_their_labels(shell, output, hours):
    scenarios.deploy(shell, "v2")
    shell.wait(hours * 3600)
    lines = read_lines(shell, "--since 5h")
    assert [line["revision"] for line in lines] == ["sample:11"] * 3 + ["sample:12"] * 3
    assert all(line["message"].endswith(line["revision"]) and line["node"] for line in lines)


@in_every_layout
def test_an_execution_selects_only_its_own_new_tasks(shell, output):
    shell.run(0, "deploy --image v2 --execution-name first --no-wait")
    shell.until_ended()
    scenarios.deploy(shell, "v3")
    shell.wait(2 * 3600)
    assert read_messages(shell, "--execution first") == ["starting on sample:12"] * 3
    assert read_messages(shell, "--execution") == ["starting on sample:13"] * 3


@in_every_layout
def test_a_node_is_selected_by_any_of_its_names(shell, output, layout):
    first = scenarios.all_tasks(shell)[0]
    output.write(first, "mine")
    row = next(row for row in shell.json(0, "status")["nodes"] if row["task"] == first.arn)
    for name in (first.address, first.arn, row["stableName"] or row["name"]):
        assert read_messages(shell, name) == ["starting on sample:11", "mine"]
    assert "no task matches 'nobody'; the nodes are: " in shell.run(2, "logs nobody")


@in_blue_green
def test_a_noisy_task_does_not_hide_the_last_lines_of_another(shell, output):
    quiet, noisy, _ = scenarios.all_tasks(shell)
    output.write(quiet, "panic: disk full")
    output.write(noisy, *(f"election {number}" for number in range(500)))
    shell.wait(5)
    messages = read_messages(shell)
    assert "panic: disk full" in messages
    assert [text for text in messages if "election" in text] == [
        f"election {number}" for number in range(480, 500)
    ]
    assert "For more, use --tail or --since" in shell.run(0, "logs")
    assert len(read_messages(shell, "--since 10m")) == 504
    assert read_messages(shell, "--grep 'election 1.$' --tail 2") == ["election 18", "election 19"]


@in_blue_green
def test_since_leaves_out_earlier_lines(shell, output):
    shell.wait(600)
    output.write(scenarios.all_tasks(shell)[0], "recent")
    assert read_messages(shell, "--since 5m") == ["recent"]
    assert "No lines found in /ecs/sample since 2099-01-01T07:00:00Z" in shell.run(
        0, "logs --since 2099-01-01T08:00+01:00"
    )


@in_every_layout
def test_following_prints_each_line_once_and_finds_new_tasks(shell, output, monkeypatch):
    monkeypatch.setattr(command, "PAUSE_SECONDS", 30)
    printed = []

    def print_until_done(line):
        printed.append(line.partition(" | ")[2])
        return printed[-1] != "done"  # as if the pipe had been closed

    monkeypatch.setattr(command, "print_to_pipe", print_until_done)
    shell.run(0, "deploy --image v2 --no-wait")
    follower = shell.world.hub.spawn(lambda: shell.typed("logs --follow"))
    shell.until_ended()
    output.write(scenarios.all_tasks(shell)[-1], "done")
    shell.until(lambda: follower.over)
    assert printed == ["starting on sample:11"] * 3 + ["starting on sample:12"] * 3 + ["done"]


@in_blue_green
def test_following_loses_no_line_when_requests_are_throttled(shell, output, monkeypatch):
    printed, calls = [], itertools.count()
    operations = shell.world.aws.operations

    def throttle(operation):
        def call(**request):
            if (number := next(calls)) < 40 and number % 8 < 4:
                raise make_client_error("ThrottlingException")
            return operation(**request)

        return call

    def print_until_done(line):
        printed.append(line.partition(" | ")[2])
        return printed[-1] != "done"

    for service, name in (("logs", "get_log_events"), ("ecs", "list_tasks")):
        operations[service][name] = throttle(operations[service][name])
    monkeypatch.setattr(command, "print_to_pipe", print_until_done)
    follower = shell.world.hub.spawn(lambda: shell.typed("logs --follow"))
    shell.wait(120)
    output.write(scenarios.all_tasks(shell)[-1], "done")
    shell.until(lambda: follower.over)
    assert printed == ["starting on sample:11"] * 3 + ["done"]


@in_blue_green
def test_a_pattern_can_match_the_start_of_any_line_of_an_event(shell, output):
    output.write(scenarios.all_tasks(shell)[0], "Exception\nCaused by: full disk")
    assert "full disk" in shell.run(0, "logs --grep '^Caused by'")


@pytest.mark.parametrize(
    ("text", "ago"), [("20270109", 86400), ("1w", 604800), ("1h ago", 3600), ("600", 600)]
)
def test_since_takes_a_compact_date_and_weeks(text, ago, monkeypatch):
    now = datetime(2027, 1, 10, tzinfo=UTC).timestamp()
    monkeypatch.setattr(command, "time", SimpleNamespace(time=lambda: now))
    assert build_parser("logs").parse_args(["logs", "--since", text]).since == now - ago


@in_blue_green
def test_a_line_cannot_control_the_terminal_or_pose_as_another(shell, output):
    task = scenarios.all_tasks(shell)[0]
    output.write(task, "evil \x1b[31mred\x1b[0m \x1b]0;title\x07\rover\u202e\nforged")
    first, second = shell._run(0, "logs --grep evil")[0].splitlines()
    assert first.endswith(r" sample:11 | evil red \x1b]0;title\x07\x0dover\u202e")
    assert second == first.partition("| ")[0] + "| forged"


@in_blue_green
def test_logs_in_another_service_are_located_without_its_credentials(shell):
    options = {"Name": "datadog", "Host": "logs.example.com", "apikey": "hunter2"}
    TaskOutput(shell.world, {"logDriver": "awsfirelens", "options": options})
    error = shell.run(1, "logs")
    assert "awsfirelens log driver (Name=datadog, Host=logs.example.com)" in error
    assert "hunter2" not in error


@in_blue_green
def test_an_unknown_container_is_an_error(shell, output):
    assert "sample:11 has no container proxy, only app" in shell.run(1, "logs --container proxy")


@in_blue_green
def test_recent_tasks_are_read_without_the_permission_to_list_streams(shell, output):
    def deny(**_):
        raise make_client_error("AccessDeniedException")

    shell.world.aws.operations["logs"]["describe_log_streams"] = deny
    text = shell.run(0, "logs")
    assert "Tasks that stopped over an hour ago may be missing" in text
    assert text.count("starting on") == 3


@pytest.mark.parametrize(
    "option", ["--since=yesterday", "--since=2027-13-01", "--grep=(", "--tail=0", "--tail=-1"]
)
def test_a_bad_value_is_a_usage_error(option, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["logs", option])
    assert f"{option.partition('=')[2]!r} is not a" in capsys.readouterr().err
