"""``quorumshift logs``: prints the tasks' logs, merged by time."""

import argparse
import re
import time
from datetime import UTC, datetime
from typing import Any

from quorumshift.cli.durations import parse_duration_seconds
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import add_options
from quorumshift.cli.output import print_to_pipe, tell
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.text import and_list, as_json

PAUSE_SECONDS = 5.0
"""The pause between two polls with ``--follow``. The ``awslogs`` driver delivers this often."""
_DEFAULT_SECONDS = 3600
_DEFAULT_TAIL = 20


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Print the tasks' logs from CloudWatch Logs, merged by time, including those of tasks that "
        "have stopped. Each line is labelled with its node, task and revision. Without --since, "
        f"--execution or --grep, this prints each task's last {_DEFAULT_TAIL} lines from the past "
        "hour."
    )
    command.epilog = (
        "exit codes: 0 success, even if no line matches; 1 the logs couldn't be read, or aren't in "
        "CloudWatch Logs; 2 bad usage; 130 interrupted."
    )
    command.add_argument(
        "node",
        nargs="?",
        default="",
        metavar="NODE",
        help="only this node: its IP address, its task ID, or the name that `status` shows",
    )
    command.add_argument(
        "--execution",
        nargs="?",
        const="latest",
        metavar="NAME",
        help="only the new tasks and pre-deploy steps of the deployment with this execution name "
        "or ARN (without NAME: the latest)",
    )
    command.add_argument(
        "--since",
        type=_parse_start,
        metavar="TIME",
        help="start this long ago, such as 10m or 1w, or at a time such as 2027-01-15T08:00, which "
        "is in UTC unless it has an offset (default: 1h, or the start of --execution)",
    )
    command.add_argument(
        "--grep",
        type=_compile_pattern,
        metavar="REGEX",
        help="only the lines that match this regular expression, ignoring case",
    )
    command.add_argument(
        "--tail", type=_parse_count, metavar="N", help="only each task's last N lines"
    )
    command.add_argument(
        "--container",
        default="",
        metavar="NAME",
        help="read this container's logs, such as a sidecar's (default: the server's container)",
    )
    command.add_argument(
        "-f",
        "--follow",
        action="store_true",
        help="keep printing new lines, including those of new tasks, until you press Ctrl-C",
    )
    add_options(command)
    command.set_defaults(run=with_service("logs", _print_logs))


def _parse_start(text: str) -> float:
    """Return epoch seconds. A plain number is a duration, unless it has a date's eight digits."""
    try:
        if not re.match(r"\d{4}-|\d{8}", text):
            return max(0, time.time() - parse_duration_seconds(text.removesuffix(" ago")))
        start = datetime.fromisoformat(text)
        return max(0, start.replace(tzinfo=start.tzinfo or UTC).timestamp())
    except argparse.ArgumentTypeError, ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a duration such as 10m, or a time such as 2027-01-15T08:00"
        ) from None


def _compile_pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text, re.IGNORECASE | re.MULTILINE)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a regular expression: {error}") from None


def _parse_count(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def _print_logs(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.serialization import to_json
    from quorumshift.report.read.logs import LogQuery, LogReader
    from quorumshift.report.render.logs import format_log_event

    execution = service.execution(options.execution) if options.execution else None
    default_start = execution.started if execution else time.time() - _DEFAULT_SECONDS
    is_default = options.since is None and not (execution or options.grep or options.tail)
    query = LogQuery(
        since=default_start if options.since is None else options.since,
        node=_resolve_short_name(service, options.node),
        execution=execution,
        container=options.container,
        matches=options.grep and options.grep.search,
        tail=_DEFAULT_TAIL if is_default else options.tail or 0,
        follows=options.follow,
    )
    reader, is_empty = LogReader(service.live, query), True
    while True:
        for line in reader.read():
            is_empty = False
            is_json = options.output == "json"
            if not print_to_pipe(
                as_json(to_json(line), None) if is_json else format_log_event(line)
            ):
                return ExitCode.OK  # the pipe was closed, as by `head`
        if not options.follow:
            break
        time.sleep(PAUSE_SECONDS)
    if execution and not reader.groups:
        tell(f"Execution {execution.name} has started no tasks.")
    elif is_empty:
        start = f"{datetime.fromtimestamp(query.since, UTC):%Y-%m-%dT%H:%M:%SZ}"
        tell(f"No lines found in {and_list(sorted(reader.groups))} since {start}.")
    elif is_default:
        tell(
            f"These are each task's last {_DEFAULT_TAIL} lines from the past hour. For more, use "
            "--tail or --since."
        )
    return ExitCode.OK


def _resolve_short_name(service: Service, name: str) -> str:
    """Return the address of the blue/green node that ``status`` calls ``b1``, for example. Return
    any other name unchanged."""
    from quorumshift.report.model.nodes import NodeNames

    if not (service.configuration.is_blue_green and re.fullmatch(r"[bgx]\d{1,2}", name)):
        return name
    cluster = service.live.look(service.live.observe.under_way()).cluster
    return NodeNames(cluster).find_address(name) or name
