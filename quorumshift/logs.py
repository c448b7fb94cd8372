"""Structured logging for the Lambda functions and the use cases that they run.

During an invocation, each record is one line of JSON that includes the invocation's IDs, so a
CloudWatch Logs Insights query can follow one deployment across all functions. The CLI shares some
of this code, and gets plain text on standard error instead.
"""

import contextlib
import logging
import sys
import traceback
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from pathlib import PurePath

from quorumshift.domain.text import as_json, one_line

_IDS: ContextVar[Mapping[str, str] | None] = ContextVar("ids", default=None)
"""The current Lambda invocation's IDs, or ``None`` outside an invocation."""


class _Handler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        """Print the record as JSON during an invocation, and as plain text otherwise."""
        ids = _IDS.get()
        try:
            if ids is None:
                print(one_line(record.getMessage()), file=sys.stderr)
            else:
                line = {"level": record.levelname, "message": record.getMessage(), **ids}
                print(as_json(line | getattr(record, "fields", {}), indent=None))
        except Exception:  # noqa: BLE001 # a log line must never fail a deployment
            self.handleError(record)


logger = logging.getLogger("quorumshift.functions")
"""Pass ``extra={"fields": {...}}`` to add keys to the JSON."""
logger.addHandler(_Handler())
logger.setLevel(logging.INFO)
logger.propagate = False  # Lambda's root handler would repeat each record as plain text


@contextlib.contextmanager
def logging_ids(ids: Mapping[str, str]) -> Iterator[None]:
    """Add these IDs to every record that the block logs."""
    token = _IDS.set(ids)
    try:
        yield
    finally:
        _IDS.reset(token)


def format_error_location(error: BaseException) -> str:
    """Return where a caught exception was raised, such as ``tasks/plan.py:12``."""
    *_, (frame, line) = traceback.walk_tb(error.__traceback__)
    short_path = "/".join(PurePath(frame.f_code.co_filename).parts[-2:])
    return f"{short_path}:{line}"


def emit_metrics(document: Mapping[str, object]) -> None:
    """Write a document in CloudWatch's embedded metric format. This bypasses the logger, because
    alarms depend on these lines whatever the log level is."""
    print(as_json(document, indent=None))
