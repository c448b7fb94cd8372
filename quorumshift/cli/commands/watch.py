"""``quorumshift watch``: follows an execution to its end, from its history."""

from __future__ import annotations

import argparse
import contextlib
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.cli.durations import seconds_of
from quorumshift.cli.errors import ExitCode, code_of, report_exit
from quorumshift.cli.output import drawable
from quorumshift.cli.service import (
    CODES,
    Service,
    add_execution,
    add_options,
    add_web,
    explained,
    put,
    tell,
)
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.report.timeline import ASKS, POINTS, Timeline, TimelineEntry, has_reached
from quorumshift.report.wrapping import log_line

if TYPE_CHECKING:
    from quorumshift.cli.live_page import WebView
    from quorumshift.domain.messages.execution import Execution

PAUSE_SECONDS = 2.0
"""The pause between two polls of the history."""
PATIENCE_SECONDS = 120.0
"""How long AWS may be unreachable before the command gives up."""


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
        choices=POINTS,
        metavar="STAGE",
        help="stop waiting when the deployment reaches this lifecycle stage or approval: "
        f"{', '.join(POINTS)}",
    )


def add_timeout(command: Any) -> None:
    """Add ``--timeout``."""
    command.add_argument(
        "--timeout",
        type=seconds_of,
        metavar="TIME",
        help="stop waiting after this long, such as 90s, 20m or 1h30m, and exit with code 1; the "
        "deployment continues",
    )


def run(options: argparse.Namespace) -> int:
    """Watch; return the exit code."""
    return explained("watch", options, lambda service: _run(service, options))


def check_wait_until(service: Service, point: str | None) -> None:
    """Raise ``InvalidRequest`` if no deployment of this service reaches ``point``."""
    if point and point not in ASKS and (why := service.engine.refusals.get("--wait-until")):
        raise InvalidRequest(
            f"--wait-until {point}: {why}; use {' or '.join(ASKS)}, or remove this option"
        )


def _run(service: Service, options: argparse.Namespace) -> int:
    check_wait_until(service, options.wait_until)
    execution = service.execution(options.execution)
    return follow("watch", service, execution, options, until=options.wait_until)


def follow(
    command: str,
    service: Service,
    execution: Execution,
    options: argparse.Namespace,
    *,
    from_now: bool = False,
    until: str | None = None,
) -> int:
    """Show the timeline of ``execution`` until it ends or reaches the point ``until``, then its
    result. ``from_now``: skip past entries. An interrupt leaves the deployment running, and prints
    how to stop it."""
    timeline, name = Timeline(), execution.name
    goes_on = (
        f"the deployment is still running. Follow it with `quorumshift watch {name}`, or stop it "
        f"with `quorumshift stop {name}`"
    )
    timeout = getattr(options, "timeout", None)
    try:
        with _view(service, execution, options, from_now) as (timeline, view):
            reached = partial(has_reached, point=until) if until else None
            execution = _to_the_end(service, execution, timeline, view, reached, timeout)
    except KeyboardInterrupt:
        return report_exit(command, goes_on, ExitCode.INTERRUPTED)
    if execution.running and not (until and has_reached(timeline.document, until)):
        conclude(service, execution, options.output, timeline.entries)
        return report_exit(
            command, f"timed out after {timeout} s (--timeout), but {goes_on}", ExitCode.BROKEN
        )
    if execution.running:
        tell(f"Reached {until}. To keep watching, run: quorumshift watch {execution.name}")
    return conclude(service, execution, options.output, timeline.entries)


def show_to_the_end(
    service: Service,
    execution: Execution,
    options: argparse.Namespace,
    timeout: float | None = None,
    until: Callable[[Mapping[str, Any]], bool] | None = None,
    *,
    show_result: bool = True,
) -> Execution:
    """Show the timeline of ``execution``, and return it when it has ended, its data satisfies
    ``until``, or ``timeout`` seconds have passed. For a command that has a result of its own."""
    with _in_terminal(execution, options.output, from_now=False, show_result=show_result) as view:
        return _to_the_end(service, execution, Timeline(), view, until, timeout)


def conclude(
    service: Service, execution: Execution, form: str, told: list[Any] | None = None
) -> int:
    """Print the execution's record, and return the matching exit code."""
    from quorumshift.domain.messages.execution import ending
    from quorumshift.domain.serialization import to_json
    from quorumshift.report.record import as_text, record

    place = service.executions.place(execution.id)
    document = record(execution, place, time.time())
    timeline = {} if told is None else {"timeline": to_json(told)}
    put(form, {**document, **timeline}, lambda: as_text(document))
    return code_of(ending(execution.status, place))


class _View(Protocol):
    """Shows an execution's progress. ``complain`` shows an error of the polling itself."""

    def show(
        self, execution: Execution, timeline: Timeline, told: Sequence[TimelineEntry]
    ) -> None: ...

    def complain(self, text: str) -> None: ...


class _Lines:
    """Prints a line for each entry. ``silent``: skip the entries of the first poll."""

    def __init__(self, silent: bool, show_result: bool = True) -> None:
        self._silent = silent
        self._show_result = show_result

    def show(self, execution: Execution, timeline: Timeline, told: Sequence[TimelineEntry]) -> None:
        from quorumshift.report.record import clock, line, worth_a_line

        for entry in () if self._silent else worth_a_line(told):
            if entry.kind == "outcome" and not self._show_result:
                continue
            tell(log_line(f"{clock(entry.at - execution.started):>8}  ", line(entry), sys.stderr))
        self._silent = False

    def complain(self, text: str) -> None:
        tell(text)


class _Both:
    """A view in the terminal, and a page in the browser."""

    def __init__(self, view: _View, page: WebView) -> None:
        self._view, self._page = view, page

    def show(self, execution: Execution, timeline: Timeline, told: Sequence[TimelineEntry]) -> None:
        self._view.show(execution, timeline, told)
        self._page.show(execution)

    def complain(self, text: str) -> None:
        self._view.complain(text)
        self._page.complain(text)


@contextlib.contextmanager
def _view(
    service: Service, execution: Execution, options: argparse.Namespace, from_now: bool
) -> Iterator[tuple[Timeline, _View]]:
    """Yield the timeline and its view: a picture on a terminal, lines elsewhere or with JSON
    output, and also a web page with ``--web``."""

    tell(f"watching {execution.name} (Ctrl-C won't stop the deployment)")
    if not options.web:
        with _in_terminal(execution, options.output, from_now) as view:
            yield Timeline(), view
        return
    from quorumshift.cli.live_page import WebView

    with contextlib.closing(WebView(service, execution)) as page:
        tell(f"live page (this machine only): {page.url}")
        with _in_terminal(execution, options.output, from_now, page.url) as view:
            yield page.model, _Both(view, page)


@contextlib.contextmanager
def _in_terminal(
    execution: Execution, form: str, from_now: bool, page: str = "", *, show_result: bool = True
) -> Iterator[_View]:
    """Yield the progress view. Turn ``show_result`` off if the caller prints the result."""
    if form == "json" or not drawable(sys.stderr):
        yield _Lines(silent=from_now, show_result=show_result)
        return
    from quorumshift.report.terminal import canvas
    from quorumshift.report.watch_screen import Drawn

    drawn = Drawn(execution, page)
    visible = True
    with canvas(sys.stderr, lambda: drawn.picture() if visible else "", screen=True) as redraw:
        drawn.redraw = redraw
        yield drawn
        visible = show_result  # the last frame stays on the terminal


def _to_the_end(
    service: Service,
    execution: Execution,
    timeline: Timeline,
    view: _View,
    until: Callable[[Mapping[str, Any]], bool] | None = None,
    timeout: float | None = None,
) -> Execution:
    """Follow the execution until it ends, satisfies ``until``, or ``timeout`` seconds pass.
    Raises ``Transient`` if AWS stays unreachable."""
    seen, answered = 0, time.monotonic()
    deadline = answered + (timeout or float("inf"))
    while True:
        try:
            # Read the status first, so that a finished execution's history is complete.
            now = service.executions.describe(execution.id)
            events = service.executions.history(execution.id, seen)
            seen = events[-1].number if events else seen
            view.show(now, timeline, [entry for event in events for entry in timeline.take(event)])
        except Transient as error:
            if time.monotonic() - answered >= PATIENCE_SECONDS:
                raise
            view.complain(f"{error} (retrying; the deployment continues)")
        else:
            answered = time.monotonic()
            if not now.running or (until and until(timeline.document)):
                return now
        if time.monotonic() >= deadline:
            return execution
        time.sleep(PAUSE_SECONDS)
