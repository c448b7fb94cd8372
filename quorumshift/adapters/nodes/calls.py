"""What every dialect says when a node cannot be asked, or a change was not made."""

from __future__ import annotations

import re

LONGEST_TEXT = 160
"""The most characters of a node's own words that are repeated."""
LOOK_AGAIN = "Look again, then repeat the step"
READ_THE_LOG = "Read that node's log, then plan anew"
LOCALHOST = "127.0.0.1"
_WITH_PORT = re.compile(r"(?:\[(.+)\]|([^:]+)):(\d+)")


class NotSent(Exception):
    """There was no connection, so the node did not get the request."""


class NoReply(Exception):
    """The node may have got the request, but no usable answer came back."""


def url_host(address: str) -> str:
    """An IP address as it is written in a URL."""
    return f"[{address}]" if ":" in address else address


def endpoint(address: str, port: int = 0) -> tuple[str, int]:
    """Host and port of a node. A task has an address of its own and the service's ``port``. Nodes
    on one machine, which ``raft check`` takes, bring their own: ``127.0.0.1:22379``."""
    found = _WITH_PORT.fullmatch(address)
    return (found[1] or found[2], int(found[3])) if found else (address, port)


def has_port(address: str) -> bool:
    """Whether the node brings its own port; see :func:`endpoint`."""
    return bool(_WITH_PORT.fullmatch(address))


def stalls(what: str, why: str) -> str:
    """Why leadership is not moved to a node that does not answer. ``what``: the change, as a verb;
    ``why``: what came instead of an answer."""
    return (
        f"Cannot {what}: {why}. A leader that does not answer would stop all writes; wait for the "
        "node or choose another one"
    )
