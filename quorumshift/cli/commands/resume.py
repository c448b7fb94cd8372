"""``quorumshift resume``: goes on after a hold, a pause or an unlock."""

from __future__ import annotations

import argparse
import sys
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import confirmed, default_name, launch
from quorumshift.cli.commands.overrule import overruler
from quorumshift.cli.commands.watch import add_timeout, conclude
from quorumshift.cli.errors import ExitCode, report_exit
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
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions.rules import RISKS_OF_SKIPPING

if TYPE_CHECKING:
    from quorumshift.guard.operator_overrides import Overruler
    from quorumshift.ports.deployments import NodeByNode

COMMAND = "resume"


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Continue a rolling deployment that is held (halted without a rollback), and replace its "
        "remaining nodes one at a time. The guard ignores alarms that are already firing and "
        "tasks that have already failed, but any other problem holds the deployment again. To "
        "roll back instead, use `quorumshift stop`. This command also undoes `quorumshift unlock` "
        "and `quorumshift pause`. Each run does only one thing: it locks the nodes again if you "
        "unlocked them, or else continues a paused deployment, or else continues a held one."
    )
    command.epilog = CODES
    command.add_argument(
        "--reason",
        metavar="TEXT",
        default="",
        help="your reason for this action, which is recorded and visible to other users",
    )
    command.add_argument(
        "--initiator",
        metavar="TEXT",
        help="the name to record as the initiator (default: your local user@host)",
    )
    command.add_argument(
        "--override-freeze",
        metavar="WHY",
        help="continue during a deployment freeze (deployment.freeze), and record this reason",
    )
    command.add_argument(
        "--accept-cluster",
        action="store_true",
        help="after you restore or rebuild the cluster, tell the guard to protect the new cluster "
        "instead of the original. The guard accepts the next healthy cluster that it finds on the "
        "nodes. This option doesn't resume a deployment",
    )
    command.add_argument(
        "--skip",
        choices=[rule.value for rule in RISKS_OF_SKIPPING],
        metavar="RULE",
        help=f"skip one of the guard's rules for this deployment: {', '.join(RISKS_OF_SKIPPING)}",
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    add_wait(command, "follow the deployment until it finishes")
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
            "this command applies only to rolling deployments, and this service uses blue/green. "
            "If a deployment is waiting for approval, run `quorumshift approve`"
        )
    guard = overruler(service)
    if not (options.skip or options.accept_cluster) and (
        done := _give_back(service, guard, options)
    ):
        return _done(service, options, done)
    if not options.yes and not (sys.stdin.isatty() and sys.stderr.isatty()):
        raise InvalidRequest(
            "cannot ask for confirmation without a terminal; add --yes to skip the prompt"
        )
    if options.accept_cluster:
        return _accept(service, nodes, options)
    initiator = options.initiator if options.initiator is not None else somebody()
    request: dict[str, Any] = {"initiator": initiator}
    if options.override_freeze is not None:
        request["overrideFreeze"] = options.override_freeze
    checked(request, usual)
    if (hold := nodes.hold()) is None and options.skip:
        return _skip(service, guard, Rule(options.skip), options)
    if hold is None:
        return _refuse("no deployment is held. Run `quorumshift status` to see the current state")
    if hold.twins:
        return _refuse(f"{hold.twins}. Next: {hold.ways}")
    frozen = why_frozen(usual.freezes, usual.freeze_time_zone, time.time())
    if frozen and not options.override_freeze:
        return _refuse(f"{frozen}; to continue anyway, add --override-freeze WHY")
    tell(f"Deployment {hold.deployment} is held: {hold.cause}. {nodes.serving()[1]}.")
    if not hold.frozen and (alarms := [one.name for one in ringing(service)]):
        tell(f"These alarms are already firing and will be ignored: {', '.join(alarms)}.")
    if options.skip:
        tell(_risk_of(Rule(options.skip)))
    if not options.yes and not confirmed("Replace the remaining nodes anyway? [y/N] "):
        return _refuse("cancelled at the prompt")
    if nodes.hold() != hold or ((last := service.executions.latest()) and last.running):
        return _refuse(
            "someone else has already acted on the held deployment. Follow it with "
            "`quorumshift watch`"
        )
    if options.skip and (record := guard.unfinished()):
        guard.skip(record, Rule(options.skip))
        _log(service, options, f"skip {options.skip}", record.id)
    description = f"resumes {hold.deployment}{options.reason and f': {options.reason}'}"
    request |= {"follow": True, "description": first_line(description)}
    request["irreversible"] = hold.irreversible
    return launch(COMMAND, service, default_name(datetime.now(UTC), initiator), request, options)


def _log(service: Service, options: argparse.Namespace, how: str, about: str = "") -> None:
    """Record who has overruled the guard, and why."""
    by = first_line(options.initiator or somebody())
    service.views.log_overruling(how, about, by, first_line(options.reason))


def _give_back(service: Service, guard: Overruler, options: argparse.Namespace) -> str:
    """End an unlock, or else a pause, and say so; empty: there is neither. Both make the cluster no
    less safe than it was, so nobody is asked."""
    if unlock := guard.deployments.unlock_now():
        guard.relock(unlock)
        _log(service, options, "end unlock", unlock.nodes)
        return (
            f"The guard is protecting {unlock.nodes} again. Check the locks with "
            "`quorumshift status`."
        )
    if (record := guard.unfinished()) and record.paused and guard.pause(record, ""):
        _log(service, options, "resume", record.id)
        return f"Deployment {record.id} resumed. Follow it with `quorumshift watch`."
    return ""


def _skip(service: Service, guard: Overruler, rule: Rule, options: argparse.Namespace) -> int:
    if not (record := guard.unfinished()):
        return _refuse("no deployment is in progress. Run `quorumshift status` to see the last one")
    tell(_risk_of(rule))
    if not options.yes and not confirmed(f"Skip this rule for deployment {record.id}? [y/N] "):
        return _refuse("cancelled at the prompt")
    guard.skip(record, rule)
    _log(service, options, f"skip {rule}", record.id)
    text = f"Deployment {record.id} will skip the {rule} rule. Follow it with `quorumshift watch`."
    return _done(service, options, text)


def _done(service: Service, options: argparse.Namespace, text: str) -> int:
    """Its JSON is the record of an execution, so there is none if none runs."""
    tell(text)
    if options.output == "json" and (last := service.executions.latest()) and last.running:
        conclude(service, last, options.output)
    return ExitCode.OK


def _risk_of(rule: Rule) -> str:
    return f"If you skip the {rule} rule, {RISKS_OF_SKIPPING[rule]}."


def _accept(service: Service, nodes: NodeByNode, options: argparse.Namespace) -> int:
    tell(
        "Check that the running cluster has your data. If you accept an empty or separate "
        "cluster, a deployment will lose the original data."
    )
    if not options.yes and not confirmed("Accept this cluster? [y/N] "):
        return _refuse("cancelled at the prompt")
    nodes.accept_cluster()
    _log(service, options, "accept cluster")
    tell(
        "The guard will protect the next healthy cluster that responds. Check `quorumshift status`."
    )
    return ExitCode.OK


def _refuse(why: str) -> int:
    return report_exit(COMMAND, f"nothing was started: {why}", ExitCode.REFUSED)
