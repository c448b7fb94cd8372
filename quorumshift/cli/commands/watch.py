"""``quorumshift watch``: follows an execution by polling its Step Functions history.

A ``Timeline`` turns the history's events into entries and a ``Scene``, which *views* display.
"""

import argparse
import contextlib
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.adapters.terminal import is_operators_terminal
from quorumshift.cli.durations import parse_duration_seconds
from quorumshift.cli.errors import ExitCode, exit_code_for, report_exit
from quorumshift.cli.options import CODES, add_execution, add_options, add_web
from quorumshift.cli.output import print_result, put, supports_live_display, tell
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.log_excerpt import quote_lines
from quorumshift.domain.text import quote_argument
from quorumshift.report.model.progress import (
    APPROVAL_WAIT_POINTS,
    WAIT_POINTS,
    Progress,
)
from quorumshift.report.wrapping import format_log_line

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.report.model.scene import Scene
    from quorumshift.report.model.timeline import TimelineEntry
    from quorumshift.report.read.timeline import Timeline

PAUSE_SECONDS = 2.0
"""The pause between two polls of the history."""
MAX_UNREACHABLE_SECONDS = 120.0
"""How long AWS may be unreachable before the command gives up."""
_CRASH_LINES = 20


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Follow a deployment until it finishes, and print the result. Progress appears as a live "
        "display in a terminal, and as one line per event otherwise. If you press Ctrl-C, the "
        "deployment continues."
    )
    command.epilog = CODES
    add_execution(command)
    add_wait_until(command)
    add_timeout(command)
    add_web(command)
    add_options(command)
    command.set_defaults(run=run)


def add_wait_until(command: Any) -> None:
    """Add ``--wait-until``."""
    command.add_argument(
        "--wait-until",
        choices=WAIT_POINTS,
        metavar="STAGE",
        help="stop waiting when the deployment reaches this lifecycle stage or approval: "
        f"{', '.join(WAIT_POINTS)}",
    )


def add_timeout(command: Any) -> None:
    """Add ``--timeout``."""
    command.add_argument(
        "--timeout",
        type=parse_duration_seconds,
        metavar="TIME",
        help="stop waiting after this long, such as 90s, 20m or 1h30m, and exit with code 1; the "
        "deployment continues",
    )


def run(options: argparse.Namespace) -> int:
    """Follow the selected execution, and return the exit code."""
    return explained("watch", options, lambda service: _run_watch(service, options))


def check_wait_until(service: Service, point: str | None) -> None:
    """Raise ``InvalidRequest`` if ``point`` is a lifecycle stage, and the service's engine has no
    stages. Every engine supports the approval points in ``APPROVAL_WAIT_POINTS``."""
    if (
        point
        and point not in APPROVAL_WAIT_POINTS
        and (reason := service.wiring.engine.refusals.get("--wait-until"))
    ):
        raise InvalidRequest(
            f"--wait-until {point}: {reason}; use {' or '.join(APPROVAL_WAIT_POINTS)}, "
            "or remove this option"
        )


def _run_watch(service: Service, options: argparse.Namespace) -> int:
    check_wait_until(service, options.wait_until)
    execution = service.execution(options.execution)
    return follow_execution("watch", service, execution, options, until=options.wait_until)


def follow_execution(
    command: str,
    service: Service,
    execution: Execution,
    options: argparse.Namespace,
    *,
    from_now: bool = False,
    until: str | None = None,
) -> int:
    """Show an execution's progress until it ends, reaches the point ``until``, or ``--timeout``
    expires. Then print its state, and return the exit code.

    ``from_now`` skips past entries. Ctrl-C leaves the deployment running, and prints how to stop
    it.
    """
    name = quote_argument(execution.name)
    still_running_note = (
        f"the deployment is still running. Follow it with `quorumshift watch {name}`, or stop it "
        f"with `quorumshift stop {name}`"
    )
    timeout = getattr(options, "timeout", None)  # `stop` has no --timeout
    try:
        with _open_views(service, execution, options, from_now) as (timeline, views):
            should_stop = partial(Progress.has_reached, point=until) if until else None
            execution = _poll_execution(service, execution, timeline, views, should_stop, timeout)
    except KeyboardInterrupt:
        return report_exit(command, still_running_note, ExitCode.INTERRUPTED)
    if execution.running and not (until and timeline.progress.has_reached(until)):
        print_execution_result(service, execution, options.output, timeline.entries)
        return report_exit(
            command,
            f"timed out after {timeout} s (--timeout), but {still_running_note}",
            ExitCode.BROKEN,
        )
    if execution.running:
        tell(f"Reached {until}. To keep watching, run: quorumshift watch {name}")
    exit_code = print_execution_result(service, execution, options.output, timeline.entries)
    if exit_code and options.output == "text" and is_operators_terminal():
        _print_last_lines(service, execution, timeline)
    return exit_code


def _print_last_lines(service: Service, execution: Execution, timeline: Timeline) -> None:
    """Print the end of the log of the last task that crashed, if any."""
    from quorumshift.report.read.logs import read_last_lines

    for task in timeline.progress.stopped_tasks[-1:]:
        task_id = arn_suffix(task.failure.task)
        log = read_last_lines(service.live, task.revision, task_id, execution.stopped)
        excerpt = "\n".join(log.splitlines()[-_CRASH_LINES:])
        print_result(f"\nThe log of task {task_id} ends with:\n{quote_lines(excerpt).rstrip()}")


def show_progress(
    service: Service,
    execution: Execution,
    options: argparse.Namespace,
    timeout: float | None = None,
    until: Callable[[Progress], bool] | None = None,
    *,
    show_result: bool = True,
) -> Execution:
    """Show an execution's progress, for a command that prints its own result.

    Returns the execution once it has ended, its progress satisfies ``until``, or ``timeout``
    seconds have passed.
    """
    from quorumshift.report.read.timeline import Timeline

    with _open_terminal_view(
        execution, options.output, from_now=False, show_result=show_result
    ) as view:
        return _poll_execution(service, execution, Timeline(), [view], until, timeout)


def print_execution_result(
    service: Service,
    execution: Execution,
    output_format: str,
    entries: Sequence[TimelineEntry] | None = None,
) -> int:
    """Print a summary of the execution, which may still be running, and return the matching exit
    code. JSON output includes the timeline's ``entries``, if they're passed."""
    from quorumshift.report.model.execution import FollowedExecution
    from quorumshift.report.read.record import fetch_record
    from quorumshift.report.render.record import format_record

    record = fetch_record(service.wiring.executions, execution)
    document = FollowedExecution(record, None if entries is None else tuple(entries))
    put(output_format, document, lambda: format_record(record))
    return exit_code_for(record.ending)


class _View(Protocol):
    """Displays an execution's progress.

    ``show`` receives each poll's new entries, and ``complain`` displays an error of the poll
    itself.
    """

    def show(self, scene: Scene, entries: Sequence[TimelineEntry]) -> None: ...

    def complain(self, text: str) -> None: ...


class _LineView:
    """A view that prints a line for each notable entry, with the time since the execution started.

    ``silent`` skips the first poll, which returns all past entries. ``show_result`` includes the
    entry for the outcome.
    """

    def __init__(self, silent: bool, show_result: bool = True) -> None:
        self._silent = silent
        self._show_result = show_result

    def show(self, scene: Scene, entries: Sequence[TimelineEntry]) -> None:
        from quorumshift.report.render.record import format_elapsed, format_entry

        if self._silent:
            self._silent = False
            return
        for entry in entries:
            if entry.is_notable and (self._show_result or entry.kind != "outcome"):
                elapsed = format_elapsed(entry.at - scene.execution.started)
                tell(format_log_line(f"{elapsed:>8}  ", format_entry(entry), sys.stderr))

    def complain(self, text: str) -> None:
        tell(text)


@contextlib.contextmanager
def _open_views(
    service: Service, execution: Execution, options: argparse.Namespace, from_now: bool
) -> Iterator[tuple[Timeline, list[_View]]]:
    """Yield a timeline and the views that display it in the terminal and, with ``--web``, on a
    local web page. The page's model then serves as the timeline."""
    from quorumshift.report.read.timeline import Timeline

    tell(f"watching {execution.name} (Ctrl-C won't stop the deployment)")
    if not options.web:
        with _open_terminal_view(execution, options.output, from_now) as view:
            yield Timeline(), [view]
        return
    from quorumshift.cli.live_page import WebView

    with contextlib.closing(WebView(service, execution)) as page:
        tell(f"live page (this machine only): {page.url}")
        with _open_terminal_view(execution, options.output, from_now, page.url) as view:
            yield page.model, [view, page]


@contextlib.contextmanager
def _open_terminal_view(
    execution: Execution,
    output_format: str,
    from_now: bool,
    page_url: str = "",
    *,
    show_result: bool = True,
) -> Iterator[_View]:
    """Yield a live full-screen view, or a line-by-line view for JSON output or if the terminal
    can't be redrawn. Turn ``show_result`` off if the caller prints the result."""
    if output_format == "json" or not supports_live_display(sys.stderr):
        yield _LineView(silent=from_now, show_result=show_result)
        return
    from quorumshift.report.read.timeline import Timeline
    from quorumshift.report.render.watch import WatchScreen
    from quorumshift.report.terminal import live_display

    live_view = WatchScreen(Timeline().read_scene(execution, time.time()), page_url)
    visible = True
    with live_display(
        sys.stderr, lambda: live_view.build_picture() if visible else "", screen=True
    ) as redraw:
        live_view.redraw = redraw
        yield live_view
        visible = show_result  # the last frame stays on the terminal


def _poll_execution(
    service: Service,
    execution: Execution,
    timeline: Timeline,
    views: Sequence[_View],
    until: Callable[[Progress], bool] | None = None,
    timeout: float | None = None,
) -> Execution:
    """Poll the execution and update the views. Return the execution's current state once it ends or
    its progress satisfies ``until``.

    After ``timeout`` seconds, return ``execution`` as it was passed in. Raises ``Transient`` if AWS
    stays unreachable.
    """
    last_event_number = 0
    last_response_at = time.monotonic()
    deadline = last_response_at + (timeout or float("inf"))
    while True:
        try:
            # Read the status first, so that a finished execution's history is complete.
            current = service.wiring.executions.describe(execution.id)
            events = service.wiring.executions.history(execution.id, last_event_number)
            if events:
                last_event_number = events[-1].number
            entries = [entry for event in events for entry in timeline.add_event(event)]
            scene = timeline.read_scene(current, time.time())
            for view in views:
                view.show(scene, entries)
        except Transient as error:
            if time.monotonic() - last_response_at >= MAX_UNREACHABLE_SECONDS:
                raise
            for view in views:
                view.complain(f"{error} (retrying; the deployment continues)")
        else:
            last_response_at = time.monotonic()
            if not current.running or (until and until(timeline.progress)):
                return current
        if time.monotonic() >= deadline:
            return execution
        time.sleep(PAUSE_SECONDS)
