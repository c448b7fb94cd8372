"""``quorumshift history``: the last deployments, and how each ended."""

from __future__ import annotations

import argparse
import time
from typing import Any

from quorumshift.cli.service import Service, add_options, explained, put

MOST = 1000


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = "List the last deployments, newest first."
    verb.epilog = "exit codes: 0 listed; 1 AWS could not be asked; 2 bad usage."
    verb.add_argument(
        "--limit", type=_limit, default=10, metavar="N", help=f"how many, 1 to {MOST} (default 10)"
    )
    add_options(verb)
    verb.set_defaults(run=run)


def _limit(text: str) -> int:
    if not text.isdigit() or not 1 <= int(text) <= MOST:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {MOST}")
    return int(text)


def run(options: argparse.Namespace) -> int:
    """List them; return the exit code."""
    return explained("history", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.report.pages import history_page
    from quorumshift.report.record import record

    now = time.time()
    records = [
        record(one, service.executions.place(one.id), now)
        for one in service.executions.newest(options.limit)
    ]
    put(options.output, records, lambda: history_page(records))
    return 0
