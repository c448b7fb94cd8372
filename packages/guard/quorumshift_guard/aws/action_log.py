"""Logs each of the guard's actions as one line of JSON.

Each line goes to ``logging`` at once. It also goes to the evidence log's ``actions`` stream, which
``history --actions`` reads. That write is deferred during a batch, and its failure stops nothing.

A step that keeps failing appears once or twice a minute, with its error. ``quorumshift schema
actions`` describes the format.
"""

import contextlib
import json
import logging
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import islice

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.logged_action import STREAM, LoggedAction
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import escape_control_characters
from quorumshift_guard.aws.store import Store
from quorumshift_guard.model.actions import (
    Abandon,
    Action,
    CheckNode,
    Deploy,
    Overrule,
    ReleaseLocks,
    RenewLocks,
    Result,
    SaveSnapshot,
    StartExecution,
    TakeStep,
)

_MAX_TEXT_LENGTH = 1000
_REPEATED_SECONDS = 60.0
"""An action that is tried again and again with the same result gets one line in this time."""


class _Printer(logging.Handler):
    """Prints the bare message. Lambda's own handler would put a prefix before the JSON."""

    def emit(self, record: logging.LogRecord) -> None:
        with contextlib.suppress(OSError, ValueError):
            print(escape_control_characters(record.getMessage()))


COMMAND_LOGGER = logging.getLogger("quorumshift.actions.command")
LAMBDA_LOGGER = logging.getLogger("quorumshift.actions.function")
LAMBDA_LOGGER.addHandler(_Printer())
LAMBDA_LOGGER.setLevel(logging.INFO)
LAMBDA_LOGGER.propagate = False


@dataclass
class ActionLog:
    """The log of one Lambda invocation or CLI command. ``by`` is who requested the actions."""

    store: Store
    logger: logging.Logger
    by: str = "guard"
    execution: str = ""
    _waiting: list[LoggedAction] = field(default_factory=list, init=False)
    _batches: int = field(default=0, init=False)
    _last: LoggedAction | None = field(default=None, init=False)

    def add(self, action: Action, result: Result) -> None:
        """Log an action and its result, unless it repeats the previous line during a batch.

        An action without a name is bookkeeping. It goes only to ``logging``, at debug level unless
        it failed.
        """
        line = self._build_line(action, result)
        last = self._last
        if (
            self._batches
            and last
            and line.at - last.at < _REPEATED_SECONDS
            and replace(line, at=last.at) == last
        ):
            return
        self.logger.log(
            logging.INFO if action.name or result.error else logging.DEBUG,
            json.dumps(to_json(line)),
        )
        if action.name:
            self._last = line
            self._waiting.append(line)
        if not self._batches:
            self.flush()

    @contextlib.contextmanager
    def batch(self) -> Iterator[None]:
        """Defer writes to the evidence log until the outermost batch ends or is flushed."""
        self._batches += 1
        try:
            yield
        except Exception:
            self._end_batch()
            raise
        self._end_batch()

    def _end_batch(self) -> None:
        self._batches -= 1
        if not self._batches:
            self.flush()

    def flush(self) -> None:
        """Try to write the buffered lines to the evidence log."""
        if self._waiting:
            self.store.audit(self._write_buffered_lines)  # ``audit`` only warns about a failure

    def _write_buffered_lines(self) -> None:
        lines = list(self._waiting)
        self.store.stream(LoggedAction, STREAM).write(*lines)
        del self._waiting[: len(lines)]

    def read_newest(self, limit: int) -> list[LoggedAction]:
        """Read the last lines of all functions and commands, newest first."""
        lines = islice(self.store.stream(LoggedAction, STREAM).newest_first(), limit)
        return sorted(dict.fromkeys(lines), key=lambda line: -line.at)  # without duplicates

    def _build_line(self, action: Action, result: Result) -> LoggedAction:
        name, succeeded, detail = summarize_action(action, result)
        return LoggedAction(
            at=result.at,
            action=name,
            node=action.node,
            why=action.why[:_MAX_TEXT_LENGTH],
            by=self.by,
            result="ok" if succeeded else "failed",
            detail=detail[:_MAX_TEXT_LENGTH],
            execution=self.execution,
        )


def summarize_action(action: Action, result: Result) -> tuple[str, bool, str]:
    """Return the action's name in the log, whether it succeeded, and a detail such as its error."""
    name = action.name or type(action).__name__
    if isinstance(action, TakeStep):
        name = action.step.kind.value
    if isinstance(action, Overrule):
        name = action.how  # the command or option with which an operator overrode the guard
    if result.error:
        return name, False, str(result.error)
    value = result.value
    match action:
        case TakeStep(step):
            return name, True, " ".join(map(arn_suffix, step.tasks)) or step.address
        case RenewLocks(tasks) | ReleaseLocks(tasks):
            return name, True, " ".join(map(arn_suffix, tasks))
        case Deploy():
            return name, True, arn_suffix(value.revision)
        case Abandon():  # a request for ECS's own rollback; ``value`` is whether that happened
            return name, value, "" if value else "ECS did not roll back to the old tasks"
        case StartExecution() if not value:
            return name, False, "an earlier call has already started this execution"
        case CheckNode():
            return name, value.passed, ""
        case SaveSnapshot():
            return name, True, value[0]  # the snapshot's location
    return name, True, value if isinstance(value, str) else ""
