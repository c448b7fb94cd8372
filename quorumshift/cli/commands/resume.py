"""``quorumshift resume``: goes on with a held deployment."""

from __future__ import annotations

import argparse
import sys
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import confirmed, default_name, launch
from quorumshift.cli.commands.watch import add_timeout
from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.service import (
    CODES,
    Service,
    add_options,
    add_wait,
    add_web,
    explained,
    somebody,
    tell,
)
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.request.request import first_line

if TYPE_CHECKING:
    from quorumshift.ports.deployments import NodeByNode

COMMAND = "resume"


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Go on with a rolling deployment that is held: replace its other nodes, one at a time. "
        "Alarms that fire now, and tasks that have failed so far, do not hold it again. Anything "
        "else does. To roll it back instead, use `quorumshift stop`."
    )
    command.epilog = CODES
    command.add_argument("--reason", metavar="TEXT", default="", help="why; everybody can read it")
    command.add_argument(
        "--initiator", metavar="TEXT", help="who asks for it (default: user@host of this machine)"
    )
    command.add_argument(
        "--override-freeze",
        metavar="WHY",
        help="go on although nothing new should be deployed now (deployment.freeze)",
    )
    command.add_argument(
        "--accept-cluster",
        action="store_true",
        help="only this: take the cluster that answers now for the guarded one, after you have "
        "restored or rebuilt it",
    )
    command.add_argument("--yes", action="store_true", help="do not ask")
    add_wait(command, "follow the deployment to its end")
    add_timeout(command)
    add_web(command)
    add_options(command)
    command.set_defaults(run=run, wait_until=None)


def run(options: argparse.Namespace) -> int:
    """Resume; return the exit code."""
    return explained(COMMAND, options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.cli.preview import checked, ringing

    nodes, usual = service.node_by_node, service.configuration.deployment
    if nodes is None:
        raise InvalidRequest(
            "only a rolling deployment is held, and this service has none; for one that waits for "
            "an approval, use `quorumshift approve`"
        )
    if not options.yes and not (sys.stdin.isatty() and sys.stderr.isatty()):
        raise InvalidRequest("there is no terminal to ask you on; add --yes to go on unasked")
    if options.accept_cluster:
        return _accept(nodes, options)
    initiator = options.initiator if options.initiator is not None else somebody()
    request: dict[str, Any] = {"initiator": initiator}
    if options.override_freeze is not None:
        request["overrideFreeze"] = options.override_freeze
    checked(request, usual)
    if (hold := nodes.hold()) is None:
        return _refuse("no deployment is held; `quorumshift status` shows what is under way")
    if hold.twins:
        return _refuse(f"{hold.twins}. Next: {hold.ways}")
    frozen = why_frozen(usual.freezes, usual.freeze_time_zone, time.time())
    if frozen and not options.override_freeze:
        return _refuse(f"{frozen}; --override-freeze WHY goes on all the same")
    tell(f"Deployment {hold.deployment} is held: {hold.cause}. {nodes.serving()[1]}.")
    if not hold.frozen and (alarms := [one.name for one in ringing(service)]):
        tell(f"These alarms fire now, and will not hold it again: {', '.join(alarms)}.")
    if not options.yes and not confirmed("replace its other nodes all the same? [y/N] "):
        return _refuse("you said no")
    if nodes.hold() != hold or ((last := service.executions.latest()) and last.running):
        return _refuse("somebody else is ending the hold; follow that with `quorumshift watch`")
    description = f"resumes {hold.deployment}{options.reason and f': {options.reason}'}"
    request |= {"follow": True, "description": first_line(description)}
    request["irreversible"] = hold.irreversible
    return launch(COMMAND, service, default_name(datetime.now(UTC), initiator), request, options)


def _accept(nodes: NodeByNode, options: argparse.Namespace) -> int:
    tell("If the cluster that answers is a second or an empty one, its deployment loses the data.")
    if not options.yes and not confirmed("guard it from now on? [y/N] "):
        return _refuse("you said no")
    nodes.accept_cluster()
    tell("The next healthy cluster that answers is the guarded one. Check `quorumshift status`.")
    return ExitCode.OK


def _refuse(why: str) -> int:
    return say(COMMAND, f"nothing was started: {why}", ExitCode.REFUSED)
