"""``quorumshift probe``: tests undocumented behaviour of ECS and CodeDeploy in this account.

Each probe answers one *question* by experimenting on a temporary ECS service, the *sandbox*.
"""

import argparse
import secrets
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_options
from quorumshift.cli.output import put, tell
from quorumshift.cli.prompts import NO_TERMINAL, confirm, has_terminal, show_environment
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service

if TYPE_CHECKING:
    from quorumshift.probe.questions import Finding, LeftoverResource

COMMAND = "probe"
EXIT_ANSWERED = 0
PREFIX = "quorumshift-probe"
_COST_NOTICE = (
    "This probe creates a service with one or two small tasks in the cluster {cluster}, plus a "
    "load balancer, a Lambda function and an IAM role, all named {name}. It deletes them "
    "afterwards, and doesn't change your own service. It takes up to 30 minutes and should cost "
    "less than $0.10."
)


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    from quorumshift.probe.questions import QUESTIONS

    command.description = (
        "Test undocumented ECS and CodeDeploy behaviour in your AWS account. A probe creates a "
        "small temporary ECS service and deletes it afterwards, even after Ctrl-C. Omit NAME to "
        "list the probes and what each possible result would mean."
    )
    command.epilog = (
        "exit codes: 0 the probe produced a result, or the probes were listed; 1 the probe "
        "produced no result, or couldn't delete a resource (the output lists it); 2 bad usage; 4 "
        "you cancelled at the prompt, and nothing was created; 130 interrupted."
    )
    command.add_argument(
        "question",
        nargs="?",
        choices=tuple(QUESTIONS),
        metavar="NAME",
        help=f"the probe to run: {', '.join(QUESTIONS)}",
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    command.add_argument(
        "--cluster",
        metavar="NAME",
        help="the ECS cluster to run the probe in (default: the service's cluster)",
    )
    command.add_argument(
        "--subnets",
        metavar="ID,ID",
        help="subnets in two Availability Zones, from which tasks can reach public.ecr.aws "
        "(default: the service's subnets)",
    )
    command.add_argument(
        "--instance",
        metavar="ID",
        help="the EC2 container instance for the protects_draining probe, which must be in the "
        "cluster and have no tasks; the probe sets it to DRAINING and then back to ACTIVE",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Run the named probe, or list the probes if none is named. Return the exit code."""
    if options.question is None:
        return _list_probes(options)
    if not options.yes and not has_terminal():
        return report_exit(COMMAND, NO_TERMINAL, ExitCode.USAGE)
    return explained(COMMAND, options, lambda service: _confirm_and_probe(service, options))


def _list_probes(options: argparse.Namespace) -> int:
    from quorumshift.probe.questions import QUESTIONS, Questions
    from quorumshift.probe.report import format_questions

    questions = list(QUESTIONS.values())
    put(options.output, Questions(tuple(questions)), lambda: format_questions(questions))
    return EXIT_ANSWERED


def _confirm_and_probe(service: Service, options: argparse.Namespace) -> int:
    """Show the cost, ask for confirmation, run the probe, and print its finding.

    The command succeeds only if the probe found an answer and all its resources were deleted.
    """
    from quorumshift.probe.questions import Probed
    from quorumshift.probe.report import format_finding
    from quorumshift.report.wrapping import wrap_with_prefix

    cluster = options.cluster or service.names.cluster
    name = f"{PREFIX}-{secrets.token_hex(3)}"
    show_environment(service.installed_environment)
    tell("\n".join(wrap_with_prefix("", _COST_NOTICE.format(cluster=cluster, name=name))))
    if not confirm(service, "Run the probe?"):
        return report_exit(COMMAND, "cancelled; nothing was created", ExitCode.REFUSED)
    finding, leftovers = _probe_in_sandbox(service, options, cluster, name)
    put(options.output, Probed(finding, tuple(leftovers)), lambda: format_finding(finding))
    return EXIT_ANSWERED if finding.answer and not leftovers else ExitCode.BROKEN


def _probe_in_sandbox(
    service: Service, options: argparse.Namespace, cluster: str, name: str
) -> tuple[Finding, tuple[LeftoverResource, ...]]:
    """Create a sandbox called ``name``, run the probe in it, and delete the sandbox.

    Returns the finding and the resources that couldn't be deleted. Those leftovers are printed even
    if the probe raises.
    """
    import functools

    from quorumshift.adapters.clock import SystemClock
    from quorumshift.probe.account import AccountProbes
    from quorumshift.probe.questions import PROTECTS_DRAINING, ROLLING
    from quorumshift.probe.report import format_leftovers
    from quorumshift.probe.rolling import RollingProbes
    from quorumshift.probe.sandbox.codedeploy import choose_sandbox_class
    from quorumshift.probe.sandbox.infrastructure import Removals
    from quorumshift.probe.sandbox.rolling import RollingSandbox

    clock = SystemClock()
    removals = Removals(clock, tell)
    leftovers: tuple[LeftoverResource, ...] = ()
    try:
        get_client = functools.cache(service.account.client)
        sandbox_class, probes_class = (
            (RollingSandbox, RollingProbes)
            if options.question in ROLLING
            else (choose_sandbox_class(options.question), AccountProbes)
        )
        sandbox = sandbox_class(get_client, cluster, name, removals, clock)
        if isinstance(sandbox, RollingSandbox) and options.question == PROTECTS_DRAINING.name:
            sandbox.use_instance(options.instance or "")
        chosen_subnets = options.subnets.split(",") if options.subnets else None
        first_service = service.configuration.ecs_services[0]
        subnets = chosen_subnets or sandbox.subnets_of(service.names.cluster, first_service)
        tell("creating the temporary service, which takes a few minutes")
        sandbox.build(subnets)
        finding = probes_class(sandbox, clock, tell).run_probe(options.question)
    finally:
        leftovers = removals.delete_all()
        if leftovers:
            tell(format_leftovers(leftovers))
    return finding, leftovers
