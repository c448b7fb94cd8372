"""``quorumshift list``: shows a region's pipelines, guards and unguarded clusters."""

import argparse
import functools
import re
import sys
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.cli.errors import ExitCode, report_exit, run_reporting_errors
from quorumshift.cli.options import add_account, add_output
from quorumshift.cli.output import print_result, put, tell
from quorumshift.domain.errors import ObservationFailed
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.domain.overview import GuardRow, PipelineRow, Unguarded

_READ_TIMEOUT_SECONDS = 20


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "List the blue/green pipelines in a Region, with each one's environment, quorum, last "
        "result and serving image. Then list the guards, with each one's quorum, phase and "
        "quorumshift release, and any unguarded ECS services that appear to run a cluster. This "
        "command is read-only, and doesn't need a configuration file."
    )
    command.epilog = (
        "exit codes: 0 success; 1 AWS, a pipeline or a guard didn't respond; 2 bad usage; 130 "
        "interrupted."
    )
    add_output(command)
    add_account(command)
    command.set_defaults(run=lambda options: run_reporting_errors("list", options, _run_list))


def _run_list(options: argparse.Namespace) -> int:
    """Print the region's pipelines, guards and unguarded clusters, and return the exit code.

    Text output shows the first two before the slow search for unguarded clusters. The command fails
    if that search fails, or if a pipeline or guard can't be read.
    """
    from quorumshift.adapters.aws.account import Account, readable_errors
    from quorumshift.adapters.aws.installed_services import add_variables, list_deployment_stacks
    from quorumshift.adopt.unguarded import find_unguarded
    from quorumshift.cli.listing import read_pipeline_rows
    from quorumshift.domain.overview import Listed
    from quorumshift.names import Names

    names = Names("quorumshift")  # a placeholder, since this command has no configuration
    lock = threading.Lock()
    account = Account(names, options.region, options.profile)
    cached_client = functools.cache(lambda service: account.client(service, _READ_TIMEOUT_SECONDS))

    # Callers may pass a read timeout, which is ignored in favour of this command's own.
    def client(service: str, *_: int) -> Client:
        with lock:  # a session cannot create two clients at once
            return cached_client(service)

    with readable_errors(names):
        guards, pipelines = list_deployment_stacks(client("cloudformation"))
        guards = add_variables(guards, client("lambda"))
        rows = registry.guard_module("cli.listing").read_guard_rows(guards, client)
        pipeline_rows, has_failed_pipeline = read_pipeline_rows(pipelines, client)
    if options.output == "text":
        tables = (_format_pipelines(pipeline_rows), _format_guards(account.region, rows))
        nothing_found = f"No pipelines or guards found in {account.region}."
        print_result("\n\n".join(filter(None, tables)) or nothing_found)
        if sys.stderr.isatty():
            tell(
                "Searching for unguarded clusters. This can take over a minute in a large "
                "account..."
            )
    unguarded = []
    search_error = ""
    try:
        with readable_errors(names):
            ecs = account.client("ecs", _READ_TIMEOUT_SECONDS, bulk=True)
            unguarded = find_unguarded(ecs, guards)
    except ObservationFailed as error:
        search_error = f"could not search for unguarded clusters: {error}"
    if options.output == "json":
        listed = Listed(
            guards=tuple(rows),
            pipelines=tuple(pipeline_rows),
            unguarded=tuple(unguarded),
            trouble=search_error,
        )
        put("json", listed, as_text=str)
    elif unguarded:
        print_result(_format_unguarded(account.region, unguarded))
    if search_error:
        return report_exit("list", search_error, ExitCode.BROKEN)
    has_failed = has_failed_pipeline or any(row.trouble for row in rows)
    return ExitCode.BROKEN if has_failed else ExitCode.OK


def _describe_health(row: GuardRow | PipelineRow) -> dict[str, str]:
    """Return the cells of the ``quorum`` and ``healthy`` columns."""
    return {
        "quorum": {True: "yes", False: "NO", None: "unknown"}[row.quorum],
        "healthy": f"{row.healthy} of {row.nodes}" if row.nodes else "-",
    }


def _format_pipelines(rows: Sequence[PipelineRow]) -> str:
    """Format the pipelines as a table, followed by any read errors. If the table is too wide, each
    image moves to a line of its own."""
    if not rows:
        return ""
    cells = [
        {
            "pipeline": row.name,
            "environment": row.environment or "unknown",
            **_describe_health(row),
            # rolledBack becomes "rolled back".
            "last result": re.sub("(?=[A-Z])", " ", row.last_result).lower() or "unknown",
            "image": _shorten_image(row.image) or "unknown",
        }
        for row in rows
    ]
    notes = [wrap_with_prefix("  serving ", cell["image"]) for cell in cells]
    lines = _fit_table(cells, "image", notes)
    for row in rows:
        if row.trouble:
            lines += wrap_with_prefix(f"{row.name}: ", row.trouble)
    return "\n".join(lines)


def _fit_table(cells: list[dict[str, str]], column: str, notes: list[list[str]]) -> list[str]:
    """Format a table. If it's too wide, drop ``column``, and put each row's ``notes`` below it."""
    from quorumshift.report.tables import format_table

    columns = list(cells[0])
    table = [{name: name for name in columns}, *cells]
    lines = format_table(table, columns)
    if max(map(len, lines)) <= get_page_width():
        return lines
    header, *rows = format_table(table, [name for name in columns if name != column])
    return [header, *(line for row, note in zip(rows, notes, strict=True) for line in (row, *note))]


def _shorten_image(image: str) -> str:
    """Drop the registry and the path, and all but the first 12 digits of a digest."""
    return re.sub(r"(@sha256:\w{12})\w+", r"\1", image.rpartition("/")[2])


def _format_guards(region: str, rows: Sequence[GuardRow]) -> str:
    """Format the guards as a table, followed by notes on observe-only mode, read errors and open
    alerts. If the table is too wide, each ECS cluster's name moves to a line of its own."""
    from quorumshift.domain.observe_only_text import NOT_GUARDED
    from quorumshift.domain.overview import OBSERVING

    if not rows:
        return ""
    cells = [
        {
            "guard": row.guard,
            "cluster": row.cluster or "-",
            **_describe_health(row),
            "phase": row.phase or "unknown",
            "release": row.release or "-",
        }
        for row in rows
    ]
    lines = _fit_table(cells, "cluster", [wrap_with_prefix("  in ", row.cluster) for row in rows])
    for row in rows:
        if row.phase == OBSERVING:
            lines += wrap_with_prefix(f"{row.guard}: ", NOT_GUARDED)
    for row in rows:
        if row.trouble:
            lines += wrap_with_prefix(f"{row.guard}: ", row.trouble)
    for row in rows:
        if row.reported:
            status_command = f"`quorumshift status --guard {row.guard} --region {region}`"
            alerts = f"open alerts: {', '.join(row.reported)}; see {status_command}"
            lines += wrap_with_prefix(f"{row.guard}: ", alerts)
    return "\n".join(lines)


def _format_unguarded(region: str, unguarded: Sequence[Unguarded]) -> str:
    """List the unguarded clusters, each with an ``init`` command. The commands aren't wrapped, so
    that they can be pasted."""
    lines = ["", "These services appear to run clusters but have no guard:"]
    for candidate in unguarded:
        arguments = f"{candidate.cluster}/{','.join(candidate.services)} --region {region}"
        lines += [
            f"{candidate.server}, {candidate.nodes} nodes:",
            f"  quorumshift init --from-service {arguments}",
        ]
    return "\n".join(lines)
