"""The read-only commands ``history`` and ``report``."""

import argparse
import shlex
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.terminal import is_operators_terminal
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_execution, add_options
from quorumshift.cli.output import put
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest
from quorumshift.report.wrapping import get_page_width

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.report.read.timeline import Timeline

_MOST_LISTED = 1000


def add_history(command: Any) -> None:
    """Define ``quorumshift history``."""
    command.description = (
        "List recent deployments and snapshot restores, or the guard's recent actions, newest "
        "first. JSON output omits the restores."
    )
    command.epilog = "exit codes: 0 success; 1 AWS was unreachable; 2 bad usage."
    command.add_argument(
        "--limit",
        type=_limit,
        metavar="N",
        help=f"the maximum number of entries, from 1 to {_MOST_LISTED} (default: 10, or 100 with "
        "--actions)",
    )
    command.add_argument(
        "--actions",
        action="store_true",
        help="list the guard's actions and any manual overrides, including who made each override "
        "and why",
    )
    add_options(command)
    command.set_defaults(run=with_service("history", _history))


def _limit(text: str) -> int:
    if not text.isdigit() or not 1 <= int(text) <= _MOST_LISTED:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {_MOST_LISTED}")
    return int(text)


def _history(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.report.read.record import fetch_record
    from quorumshift.report.read.restores import fetch_restores
    from quorumshift.report.render.history import format_actions_page, format_history_page

    columns = get_page_width() if sys.stdout.isatty() else 0
    if options.actions:
        if not (guard := service.wiring.node_by_node):
            raise InvalidRequest(
                '--actions requires the "rolling" engine. To see the steps of a blue/green '
                "deployment, run `quorumshift report`"
            )
        actions = guard.list_actions(options.limit or 100)
        put(options.output, actions, lambda: format_actions_page(actions, columns))
        return ExitCode.OK
    limit = options.limit or 10
    executions = list(service.wiring.executions.newest(limit))
    records = [fetch_record(service.wiring.executions, execution) for execution in executions]
    since = executions[-1].started if len(executions) == limit else 0.0
    put(
        options.output,
        records,
        lambda: format_history_page(records, columns, fetch_restores(service.live, since)),
    )
    return ExitCode.OK


def add_report(command: Any) -> None:
    """Define ``quorumshift report``."""
    command.description = (
        "Save a deployment report as a single HTML file. Its interactive timeline shows the "
        "traffic, the state of the Raft cluster, how the votes moved, and the result of each "
        "lifecycle hook."
    )
    command.epilog = (
        "exit codes: 0 success; 1 AWS was unreachable, or the file could not be written; 2 bad "
        "usage."
    )
    add_execution(command)
    command.add_argument(
        "-o",
        "--file",
        type=Path,
        metavar="FILE",
        help="the file to write (default: the execution's name plus .html, in the current folder)",
    )
    command.add_argument(
        "--share",
        action="store_true",
        help="omit account IDs, addresses and the deployment's initiator, so that you can share "
        "the report",
    )
    add_options(command)
    command.set_defaults(run=with_service("report", _report))


def _report(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.messages.execution import ExecutionResult
    from quorumshift.report.model.execution import Written
    from quorumshift.report.web.page import read_page_model, remove_report_advice, render_html
    from quorumshift.report.web.sharing import shared

    execution = service.execution(options.execution)
    policy, wiring = service.configuration.raft.policy, service.wiring
    model = read_page_model(
        wiring.executions, wiring.handover_histories, execution.id, policy, service.names.cluster
    )
    model.installed_environment = service.installed_environment
    document = remove_report_advice(model.build_full_data(execution, time.time()))
    if options.share:
        document = shared(document)
    else:
        document["tasks"] = _list_task_logs(service, execution, model, document["tasks"])
    file = options.file or Path(f"{document['execution']}.html")
    try:
        file.write_text(render_html(document), encoding="utf-8")
    except OSError as error:
        return report_exit("report", f"cannot write {file}: {error.strerror}", ExitCode.BROKEN)
    written = Written(str(file), execution.name, ExecutionResult(document["ending"]))
    put(options.output, written, lambda: f"{document['title']}: {file}")
    return ExitCode.OK


def _list_task_logs(
    service: Service, execution: Execution, timeline: Timeline, stopped: list[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Return the page's ``stopped`` tasks with their logs. If the deployment was stopped although
    no task crashed, as after an alarm, return what its new tasks had logged by then."""
    from quorumshift.report.read.logs import read_last_lines

    tasks, until = stopped, execution.stopped
    if not stopped and (
        stop := next((one for one in timeline.entries if one.kind == "stop"), None)
    ):
        until, reason = stop.at, "its last lines before the deployment was stopped"
        tasks = [
            {"task": task.id, "node": task.node, "revision": task.revision, "reason": reason}
            for task in timeline.tasks.values()
            if task.is_new
        ]
    if not is_operators_terminal():  # a CI job may publish the file
        command = f"quorumshift logs --execution={shlex.quote(execution.name)}"
        return [{**task, "log": f"(to read the log, run `{command}`)"} for task in tasks]
    return [
        {**task, "log": read_last_lines(service.live, task["revision"], task["task"], until)}
        for task in tasks
    ]
