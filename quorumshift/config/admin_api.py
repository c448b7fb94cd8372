"""Rules for ``[raft.http]``."""

from __future__ import annotations

import json

from quorumshift.config.own_checks import MOST_CHARACTERS, length_of
from quorumshift.config.schema import Origin
from quorumshift.domain.description.admin_api import PAGE, AdminApi
from quorumshift.domain.description.configuration import Configuration
from quorumshift.domain.description.raft import Raft


def check_readable(raft: Raft, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` if there is such a table, and nodes cannot be read with it."""
    if not raft.http:
        return
    if raft.dialect != "http":
        origin.refuse("raft.http", 'needs raft.dialect = "http"')
    for name, problem in AdminApi(raft.http).mistakes():
        origin.refuse(f"raft.http.{name}", f"{problem} ({PAGE})")


def check_admin_api(configuration: Configuration, origin: Origin) -> None:
    """The same, and also if votes cannot be handed over with it."""
    raft = configuration.raft
    if not raft.http:
        return
    check_readable(raft, origin)
    if gaps := AdminApi(raft.http, raft.without).gaps():
        origin.refuse(
            "raft.http",
            f"is not enough for a safe handover: {'; '.join(gaps)}. Only `quorumshift raft check` "
            f"can use it; {PAGE} says what to do",
        )
    room = MOST_CHARACTERS - sum(map(length_of, configuration.checks))
    if (length := len(json.dumps(dict(raft.http)))) > room:
        origin.refuse(
            "raft.http",
            f"may have {room} characters, not {length}: it shares the 4 KB of a function's "
            "environment variables with [[checks]]. Shorten one of them",
        )
