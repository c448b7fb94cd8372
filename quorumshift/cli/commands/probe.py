"""``quorumshift probe``: tests undocumented behaviour of the engines in this account."""

from __future__ import annotations

import argparse
import secrets
import sys
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import confirmed
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import Service, add_options, explained, put, tell

if TYPE_CHECKING:
    from quorumshift.probe.questions import Finding, LeftoverResource

VERB = "probe"
ANSWERED = 0
PREFIX = "quorumshift-probe"
_COSTS = (
    "This probe creates a service with one or two small tasks in the cluster {cluster}, plus a "
    "load balancer, a Lambda function and an IAM role, all named {name}. It deletes them "
    "afterwards, and doesn't change your own service. It takes up to 30 minutes and should cost "
    "less than $0.10."
)


def add_to(verb: Any) -> None:
    """Define the command's description and options."""
    from quorumshift.probe.questions import QUESTIONS

    verb.description = (
        "Test undocumented ECS and CodeDeploy behaviour in your AWS account. A probe creates a "
        "small temporary ECS service and deletes it afterwards, even after Ctrl-C. Omit NAME to "
        "list the probes and what each possible result would mean."
    )
    verb.epilog = (
        "exit codes: 0 the probe produced a result, or the probes were listed; 1 the probe "
        "produced no result, or couldn't delete a resource (the output lists it); 2 bad usage; 4 "
        "you cancelled at the prompt, and nothing was created; 130 interrupted."
    )
    verb.add_argument(
        "question",
        nargs="?",
        choices=tuple(QUESTIONS),
        metavar="NAME",
        help=f"the probe to run: {', '.join(QUESTIONS)}",
    )
    verb.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    verb.add_argument(
        "--cluster",
        metavar="NAME",
        help="the ECS cluster to run the probe in (default: the service's cluster)",
    )
    verb.add_argument(
        "--subnets",
        metavar="ID,ID",
        help="subnets in two Availability Zones, from which tasks can reach public.ecr.aws "
        "(default: the service's subnets)",
    )
    verb.add_argument(
        "--instance",
        metavar="ID",
        help="the EC2 container instance for the protects_draining probe, which must be in the "
        "cluster and have no tasks; the probe sets it to DRAINING and then back to ACTIVE",
    )
    add_options(verb, needs_file=True)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """List the probes, or run one; return the exit code."""
    if options.question is None:
        return _list(options)
    if not options.yes and not (sys.stdin.isatty() and sys.stderr.isatty()):
        what = "can't ask for confirmation without a terminal; add --yes to skip it"
        return report_exit(VERB, what, ExitCode.USAGE)
    return explained(VERB, options, lambda service: _run(service, options))


def _list(options: argparse.Namespace) -> int:
    from quorumshift.domain.serialization import to_json
    from quorumshift.probe.questions import QUESTIONS
    from quorumshift.probe.report import questions_as_text

    every = list(QUESTIONS.values())
    put(options.output, {"questions": to_json(every)}, lambda: questions_as_text(every))
    return ANSWERED


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.serialization import to_json
    from quorumshift.probe.report import finding_as_text
    from quorumshift.report.wrapping import wrap_with_prefix

    cluster = options.cluster or service.names.cluster
    name = f"{PREFIX}-{secrets.token_hex(3)}"
    tell("\n".join(wrap_with_prefix("", _COSTS.format(cluster=cluster, name=name))))
    if not options.yes and not confirmed("Run the probe? [y/N] "):
        return report_exit(VERB, "cancelled; nothing was created", ExitCode.REFUSED)
    found, left = _ask(service, options, cluster, name)
    document = {**to_json(found), "left": to_json(left)}
    put(options.output, document, lambda: finding_as_text(found))
    return ANSWERED if found.answer and not left else ExitCode.BROKEN


def _ask(
    service: Service, options: argparse.Namespace, cluster: str, name: str
) -> tuple[Finding, tuple[LeftoverResource, ...]]:
    """Run one probe. Returns its finding and the leftover resources, which are always reported."""
    import functools

    from quorumshift.adapters.clock import SystemClock
    from quorumshift.probe.account import AccountProbes
    from quorumshift.probe.questions import PROTECTS_DRAINING, ROLLING
    from quorumshift.probe.report import left_as_text
    from quorumshift.probe.rolling import RollingProbes
    from quorumshift.probe.sandbox.codedeploy import sandbox_for
    from quorumshift.probe.sandbox.infrastructure import Removals
    from quorumshift.probe.sandbox.rolling import RollingSandbox

    clock = SystemClock()
    removals = Removals(clock, tell)
    left: tuple[LeftoverResource, ...] = ()
    try:
        ask = functools.cache(service.account.client)
        kind, probes = (
            (RollingSandbox, RollingProbes)
            if options.question in ROLLING
            else (sandbox_for(options.question), AccountProbes)
        )
        sandbox = kind(ask, cluster, name, removals, clock)
        if isinstance(sandbox, RollingSandbox) and options.question == PROTECTS_DRAINING.name:
            sandbox.run_on(options.instance or "")
        named = options.subnets.split(",") if options.subnets else None
        first = service.configuration.ecs_services[0]
        subnets = named or sandbox.subnets_of(service.names.cluster, first)
        tell("creating the temporary service, which takes a few minutes")
        sandbox.build(subnets)
        found = probes(sandbox, clock, tell).ask(options.question)
    finally:
        left = removals.carry_out()
        if left:
            tell(left_as_text(left))
    return found, left
