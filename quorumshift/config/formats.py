"""The key ``format`` of a configuration file, and the files from before there was one."""

from __future__ import annotations

import functools
import logging
from typing import Any

from quorumshift.config.schema import Origin
from quorumshift.domain.handover.locks import SHORTEST_MINUTES
from quorumshift.domain.releases import FORMAT, VERSION
from quorumshift.domain.shown import one_line

KEY = "format"
_LOG = logging.getLogger(__name__)
_LOG.setLevel(logging.WARNING)  # importing the Step Functions SDK sets the root logger to ERROR
_RAISED = (
    ("alarms", "period_seconds", (10, 30), 60, "load balancers send their metrics once a minute"),
    (
        "raft",
        "lock_minutes",
        range(1, SHORTEST_MINUTES),
        SHORTEST_MINUTES,
        "a shorter lock can end during a handover",
    ),
)
"""Table, key, the values that only format 1 allowed, what they count as, and why."""


def take_format(tables: dict[str, Any], origin: Origin) -> int | None:
    """Remove the key from ``tables``, and return its value. ``None``: the file has none.

    Raises ``InvalidConfiguration`` for a newer format, before any of its keys can be called
    unknown.
    """
    found = tables.pop(KEY, None)
    if found is not None and (type(found) is not int or found < 1):
        origin.refuse(KEY, f"must be a whole number from 1; write {KEY} = {FORMAT}")
    if found is not None and found > FORMAT:
        origin.refuse(
            KEY,
            f"is {found}, and quorumshift {VERSION} reads formats up to {FORMAT}; install the "
            "newer quorumshift that this file is for",
        )
    return found


def upgrade(tables: dict[str, Any], origin: Origin) -> None:
    """Change the tables of a file without a format so that today's rules take what format 1
    allowed. Warns of each change."""
    balancer = tables.setdefault("load_balancer", {})
    if isinstance(balancer, dict) and not balancer.keys() & _ABOUT_HTTPS:
        balancer["plain_http"] = True
        _warn(
            f"{origin.place('load_balancer')}: the listeners speak PLAIN HTTP, which everybody on "
            f"the way can read and change, because the file has no {KEY} and no certificate. Give "
            "load_balancer.certificate and host, or confirm it with load_balancer.plain_http = true"
        )
    for table, key, old, new, why in _RAISED:
        values, dotted = tables.get(table), f"{table}.{key}"
        value = values.get(key) if isinstance(values, dict) else None
        if type(value) is int and value in old and dotted not in origin.overridden:
            tables[table][key] = new
            _warn(f"{origin.place(dotted)}: {dotted} = {value} counts as {new}: {why}; write {new}")


_ABOUT_HTTPS = {"certificate", "host", "plain_http", "grpc"}
"""A file with one of these keys is not of format 1."""


@functools.cache  # a command may read its file many times
def _warn(text: str) -> None:
    """On standard error, unless the program has configured logging."""
    _LOG.warning("WARNING: %s", one_line(text))
