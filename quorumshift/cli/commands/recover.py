"""``quorumshift recover``: restores a lost quorum."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import confirmed
from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.service import Service, add_options, explained, put, tell
from quorumshift.config.keys import STATIC
from quorumshift.domain.errors import InvalidRequest, ObservationFailed

if TYPE_CHECKING:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.domain.recovery.lone_restart import Recovered, RecoveryPlan

DONE = 0
"""The exit code if the cluster has a quorum, restored or not. Others: ``ExitCode``."""
_LONGEST_SECONDS = 900
"""The longest that a Lambda function may run."""


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Show what is left after a lost quorum, the rollback, and what may be lost on it. If one "
        "voter can start again as a cluster of its own, or none is left and there is a snapshot, "
        "ask you twice, do it, and have the other tasks join. If no data are left at all, offer a "
        "new, empty cluster (`raft.bootstrap_port`). Nothing changes while a quorum may still be "
        "there."
    )
    command.epilog = (
        "exit codes: 0 there is a quorum, again or still; 1 the state of the cluster could not be "
        "found out, or the voter did not start; 2 bad usage; 4 nothing was done, and the page says "
        "why; 130 interrupted."
    )
    command.add_argument(
        "--confirm",
        metavar="SERVICE",
        help="answer both questions with yes: the service's name, as in quorumshift.toml",
    )
    command.add_argument(
        "--no-snapshot",
        action="store_true",
        help="start the voter again without saving its data before",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Recover; return the exit code."""
    return explained("recover", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.domain.recovery.lone_restart import RecoveryDecision

    if service.configuration.membership == STATIC:
        raise InvalidRequest(
            "cluster.membership is static, so quorumshift changes no members; start the lost nodes "
            "again under their ids, or follow the server's own guide to recovery"
        )
    lambdas = service.account.client("lambda", _LONGEST_SECONDS)
    function = RecoverFunction(lambdas, service.names, tell)
    found = function.plan()
    if not found.plan.way:
        _show(options, found)
        nothing = found.plan.decision is RecoveryDecision.NOTHING
        return DONE if nothing else ExitCode.REFUSED
    if (refused := _asked(service.names.root, found.plan, options)) is not None:
        if options.output == "json":
            _show(options, found)
        return say("recover", f"nothing was done: {refused}", ExitCode.REFUSED)
    if found.plan.can_be_saved and not options.no_snapshot:
        _save(function, found.plan.address)
    return _recover(function, found.plan, options)


def _save(function: RecoverFunction, address: str) -> None:
    tell(f"saving the data of {address} first")
    try:
        tell(f"saved: {function.save(address)}")
    except ObservationFailed:  # a line of its own: a long error is cut off
        tell(
            f"nothing was changed, because the data of {address} could not be saved. With "
            "--no-snapshot it starts again all the same."
        )
        raise


def _recover(function: RecoverFunction, plan: RecoveryPlan, options: argparse.Namespace) -> int:
    long = "up to a quarter of an hour" if plan.snapshot else "about a minute"
    who = plan.address or "the service"
    tell(f"looking twice, then {who} starts a cluster of its own; this takes {long}")
    try:
        found = function.recover(plan.way)
    except (ObservationFailed, KeyboardInterrupt):  # a running Lambda function cannot be stopped
        tell(
            f"{who} may have started a cluster of its own, or may still do so: the function does "
            f"not end with this command. Do not stop {'that' if plan.address else 'any'} task. "
            "`quorumshift recover` shows how things stand."
        )
        raise
    _show(options, found)
    return DONE if found.done else ExitCode.REFUSED


def _asked(name: str, plan: RecoveryPlan, options: argparse.Namespace) -> str | None:
    """Show the plan and ask twice. Returns why nothing may be done, or ``None`` if it was
    confirmed."""
    from quorumshift.report.pages import recovery_page

    tell(recovery_page(plan))
    if options.confirm is not None:
        return None if options.confirm == name else f"the service is {name}, not {options.confirm}"
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return f"there is no terminal to ask you on; add --confirm {name}"
    how = "from the snapshot" if plan.snapshot else "again as a cluster of its own"
    what = f"{plan.address} {how}" if plan.address else "a new cluster without any data"
    if not confirmed(f"start {what}? [y/N] "):
        return "you said no"
    tell("this cannot be undone; type the name of the service to go on:")
    return None if sys.stdin.readline().strip() == name else f"you did not type {name}"


def _show(options: argparse.Namespace, found: Recovered) -> None:
    from quorumshift.domain.data import to_json

    put(options.output, to_json(found), lambda: _page(found))


def _page(found: Recovered) -> str:
    from quorumshift.report.pages import recovery_page

    if not found.done:
        return recovery_page(found.plan)
    if not found.plan.address:
        return (
            "A new, empty cluster runs, and users can write again. Do not deploy before "
            "`quorumshift verify` says that the cluster is healthy."
        )
    return (
        f"{found.plan.address} leads a cluster of its own, and users can write again. The other "
        f"tasks join it now, one after the other: {found.next} `quorumshift plan` shows how far "
        "they are. Do not deploy before `quorumshift verify` says that the cluster is healthy."
    )
