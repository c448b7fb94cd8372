"""Rules for ``[[checks]]`` and ``[raft.http]``."""

from __future__ import annotations

import json

from quorumshift.config.configuration import Configuration
from quorumshift.config.schema import Origin
from quorumshift.config.tables.admin_api import PAGE, AdminApi
from quorumshift.config.tables.checks import OwnCheck
from quorumshift.config.tables.raft import Raft
from quorumshift.domain.deployment.analysis import Condition, parse_metric

# The rules of `[[checks]]`.


_MOST = 5
MOST_CHARACTERS = 1300
"""Of all paths, functions, conditions and metrics: the environment variables of a function may have
4 KB in all."""
_MOST_SECONDS = 60
"""For all of them together: the function that asks between two steps may run for less than two
minutes."""


def check_own_checks(checks: tuple[OwnCheck, ...], origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule that does not hold."""
    names = [check.name for check in checks]
    for number, check in enumerate(checks, 1):
        where = f"checks[{number}]"
        if sum(map(bool, (check.path, check.function, check.holds))) != 1:
            origin.refuse(where, "must have one of path, function and holds")
        if check.status and not check.path:
            origin.refuse(f"{where}.status", "needs path: a function answers in JSON")
        if 0 < check.status < 100:
            origin.refuse(f"{where}.status", f"must be 0, or 100 to 599, not {check.status}")
        if check.name in names[: number - 1]:
            origin.refuse(f"{where}.name", f'must differ: there is another check "{check.name}"')
        _check_metrics(check, where, origin)
    if len(checks) > _MOST:
        origin.refuse("checks", f"may be there {_MOST} times, not {len(checks)}")
    together = sum(check.seconds for check in checks if not check.holds)
    if together > _MOST_SECONDS:
        said = f"must be at most {_MOST_SECONDS} for all checks together, not {together}"
        origin.refuse(f"checks[{len(checks)}].seconds", f"{said}: they are asked one by one")
    if (length := sum(map(length_of, checks))) > MOST_CHARACTERS:
        said = f"may have {MOST_CHARACTERS:,} characters in all, not {length:,}"
        origin.refuse("checks", f"{said}: they must fit into a function's environment")


def length_of(check: OwnCheck) -> int:
    """How many of ``MOST_CHARACTERS`` it takes."""
    return len(json.dumps([check.path + check.function + check.holds, dict(check.metrics)]))


def _check_metrics(check: OwnCheck, where: str, origin: Origin) -> None:
    try:
        names = Condition(check.holds).names if check.holds else []
    except ValueError as error:
        origin.refuse(f"{where}.holds", f"cannot be read: {error}")
    used = {name.partition(".")[2] for name in names}
    for name in sorted(used - check.metrics.keys()):
        origin.refuse(f"{where}.holds", f'uses {name}; add metrics.{name} = "…"')
    namespaces = set()
    for name, text in check.metrics.items():
        if name not in used:
            origin.refuse(f"{where}.metrics.{name}", "is not used in holds")
        try:
            namespaces.add(parse_metric(text).namespace)
        except ValueError as error:
            origin.refuse(f"{where}.metrics.{name}", f"cannot be read: {error}")
    if "FILL" in check.holds and len(namespaces) > 1:
        why = "the others may come later, and would be filled in meanwhile"
        origin.refuse(f"{where}.holds", f"may use FILL only with metrics of one namespace: {why}")


# Rules for `[raft.http]`.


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
