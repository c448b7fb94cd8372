"""``quorumshift list``: shows the guards of a region, and the clusters that have none."""

from __future__ import annotations

import argparse
import functools
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, ended
from quorumshift.cli.service import add_account, add_output, put

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.domain.overview import GuardRow, Unguarded

_READ_SECONDS = 20


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "List each guard of the region with its quorum, phase and release. Then list the services "
        "that look like a cluster, and have no guard. It needs no file, and nothing changes."
    )
    command.epilog = (
        "exit codes: 0 listed; 1 AWS or a guard did not answer; 2 bad usage; 130 interrupted."
    )
    add_output(command)
    add_account(command)
    command.set_defaults(run=lambda options: ended("list", options, _run))


def _run(options: argparse.Namespace) -> int:
    from quorumshift.adapters.aws.account import Account, readable_errors
    from quorumshift.adapters.aws.guards import every_guard
    from quorumshift.adopt.unguarded import find_unguarded
    from quorumshift.cli.listing import rows_of
    from quorumshift.domain.data import to_json
    from quorumshift.names import Names

    names, lock = Names("quorumshift"), threading.Lock()
    account = Account(names, options.region, options.profile)
    made = functools.cache(lambda service: account.client(service, _READ_SECONDS))

    def client(service: str, *_: int) -> Client:
        with lock:  # a session cannot create two clients at once
            return made(service)

    with readable_errors(names):
        guards = every_guard(client("cloudformation"), client("lambda"))
        rows, unguarded = rows_of(guards, client), find_unguarded(client("ecs"), guards)
    document = {"guards": to_json(rows), "unguarded": to_json(tuple(unguarded))}
    put(options.output, document, lambda: _page(account.region, rows, unguarded))
    return ExitCode.BROKEN if any(one.trouble for one in rows) else ExitCode.OK


def _page(region: str, rows: Sequence[GuardRow], unguarded: Sequence[Unguarded]) -> str:
    from quorumshift.report.nodes import aligned
    from quorumshift.report.wrapping import folded

    columns = ("guard", "cluster", "quorum", "healthy", "phase", "release")
    cells = [
        {
            "guard": one.guard,
            "cluster": one.cluster or "-",
            "quorum": {True: "yes", False: "NO", None: "unknown"}[one.quorum],
            "healthy": f"{one.healthy} of {one.nodes}" if one.nodes else "-",
            "phase": one.phase or "unknown",
            "release": one.release or "-",
        }
        for one in rows
    ]
    lines = aligned([{name: name for name in columns}, *cells], columns)
    lines = lines if rows else [f"There is no guard in {region}."]
    lines += (line for one in rows if one.trouble for line in folded(f"{one.guard}: ", one.trouble))
    if unguarded:
        lines += ["", "These look like clusters, and have no guard:"]
    for one in unguarded:
        which = f"{one.cluster}/{','.join(one.services)} --region {region}"
        lines.append(f"  {one.server}, {one.nodes} nodes: quorumshift init --from-service {which}")
    return "\n".join(lines)
