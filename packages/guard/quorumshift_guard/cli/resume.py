"""``quorumshift resume``: continues a held or paused rolling deployment, or ends an unlock."""

import argparse
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import build_execution_name, launch
from quorumshift.cli.commands.watch import add_timeout, print_execution_result
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import (
    CODES,
    add_audit_options,
    add_options,
    add_wait,
    add_web,
    somebody,
)
from quorumshift.cli.output import tell
from quorumshift.cli.prompts import NO_TERMINAL, confirm, has_terminal, show_environment
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.request.request import to_description
from quorumshift.domain.rules import Rule
from quorumshift_guard.cli.overrule import build_overruler
from quorumshift_guard.decisions.rules import RISKS_OF_SKIPPING
from quorumshift_guard.report.access import get_reader

if TYPE_CHECKING:
    from quorumshift_guard.command_ports import RollingServices
    from quorumshift_guard.operator_overrides import OperatorOverrides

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
    add_audit_options(command, "--reason")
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
    command.set_defaults(run=with_service(COMMAND, _run), wait_until=None)


def _run(service: Service, options: argparse.Namespace) -> int:
    """Do the first of these that applies, and return the exit code.

    1. End an unlock or a pause, unless ``--skip`` or ``--accept-cluster`` was passed.
    2. Accept a rebuilt cluster, with ``--accept-cluster``.
    3. Skip a rule in a deployment that isn't held, with ``--skip``.
    4. Continue the held deployment, by starting a new execution that follows it.
    """
    from quorumshift.cli.preview import list_firing_alarms, parse_request_with_defaults

    deployment_config = service.configuration.deployment
    if service.configuration.is_blue_green:
        raise InvalidRequest(
            "this command applies only to rolling deployments, and this service uses blue/green. "
            "If a deployment is waiting for approval, run `quorumshift approve`"
        )
    rolling, overrides = get_reader(service.live), build_overruler(service)
    is_plain_resume = not (options.skip or options.accept_cluster)
    if is_plain_resume and (message := _end_unlock_or_pause(service, overrides, options)):
        return _report_success(service, options, message)
    if not options.yes and not has_terminal():
        raise InvalidRequest(NO_TERMINAL)
    if options.accept_cluster:
        return _accept_cluster(service, rolling, options)
    initiator = options.initiator if options.initiator is not None else somebody()
    request: dict[str, Any] = {"initiator": initiator}
    if options.override_freeze is not None:
        request["overrideFreeze"] = options.override_freeze
    parse_request_with_defaults(request, deployment_config)  # raises if the request is invalid
    hold = rolling.hold()
    if hold is None and options.skip:
        return _skip_rule(service, overrides, Rule(options.skip), options)
    if hold is None:
        return _refuse("no deployment is held. Run `quorumshift status` to see the current state")
    if hold.twins:  # continuing would be unsafe; `ways` lists the operator's options
        return _refuse(f"{hold.twins}. Next: {hold.ways}")
    freeze_reason = why_frozen(
        deployment_config.freezes, deployment_config.freeze_time_zone, time.time()
    )
    if freeze_reason and not options.override_freeze:
        return _refuse(f"{freeze_reason}; to continue anyway, add --override-freeze WHY")
    _, running_versions = rolling.serving()
    show_environment(service.installed_environment)
    tell(f"Deployment {hold.deployment} is held: {hold.cause}. {running_versions}.")
    # If only a freeze held the deployment, firing alarms aren't ignored.
    if not hold.frozen and (alarms := [alarm.name for alarm in list_firing_alarms(service.live)]):
        tell(f"These alarms are already firing and will be ignored: {', '.join(alarms)}.")
    if options.skip:
        tell(_describe_skip_risk(Rule(options.skip)))
    if not confirm(service, "Replace the remaining nodes anyway?"):
        return _refuse("cancelled at the prompt")
    # Check again, because the prompt may have taken a long time.
    if rolling.hold() != hold or (
        (execution := service.wiring.executions.latest()) and execution.running
    ):
        return _refuse(
            "someone else has already acted on the held deployment. Follow it with "
            "`quorumshift watch`"
        )
    if options.skip and (record := overrides.find_unfinished_deployment()):
        overrides.skip(record, Rule(options.skip))
        _log_override(service, options, f"skip {options.skip}", record.id)
    description = f"resumes {hold.deployment}"
    if options.reason:
        description += f": {options.reason}"
    request |= {"follow": True, "description": to_description(description)}
    request["irreversible"] = hold.irreversible
    return launch(
        COMMAND, service, build_execution_name(datetime.now(UTC), initiator), request, options
    )


def _log_override(
    service: Service, options: argparse.Namespace, action: str, subject: str = ""
) -> None:
    """Log who overrode the guard, and why. ``subject`` is the affected deployment or nodes."""
    initiator = to_description(options.initiator or somebody())
    service.log_override(action, subject, initiator, to_description(options.reason))


def _end_unlock_or_pause(
    service: Service, overrides: OperatorOverrides, options: argparse.Namespace
) -> str:
    """End an unlock, or else a pause. Return a message, or an empty string if there was neither.

    Neither action makes the cluster less safe, so there is no confirmation prompt.
    """
    if unlock := overrides.deployments.read_active_unlock():
        overrides.relock(unlock)
        if service.why_no_guard():
            raise ObservationFailed(
                f"the unlock has ended, but no guard is installed to lock {unlock.nodes} again"
            )
        _log_override(service, options, "end unlock", unlock.nodes)
        return (
            f"The guard is protecting {unlock.nodes} again. Check the locks with "
            "`quorumshift status`."
        )
    # The record stores who paused the deployment, so an empty string clears the pause.
    record = overrides.find_unfinished_deployment()
    if record and record.paused and overrides.pause(record, ""):
        _log_override(service, options, "resume", record.id)
        return f"Deployment {record.id} resumed. Follow it with `quorumshift watch`."
    return ""


def _skip_rule(
    service: Service, overrides: OperatorOverrides, rule: Rule, options: argparse.Namespace
) -> int:
    """Show the risk, ask for confirmation, and skip ``rule`` for the deployment in progress."""
    if not (record := overrides.find_unfinished_deployment()):
        return _refuse("no deployment is in progress. Run `quorumshift status` to see the last one")
    show_environment(service.installed_environment)
    tell(_describe_skip_risk(rule))
    if not confirm(service, f"Skip this rule for deployment {record.id}?"):
        return _refuse("cancelled at the prompt")
    overrides.skip(record, rule)
    _log_override(service, options, f"skip {rule}", record.id)
    text = f"Deployment {record.id} will skip the {rule} rule. Follow it with `quorumshift watch`."
    return _report_success(service, options, text)


def _report_success(service: Service, options: argparse.Namespace, text: str) -> int:
    """Print ``text``, and return the exit code for success.

    This command's JSON output describes an execution, so there is none unless one is running.
    """
    tell(text)
    if (
        options.output == "json"
        and (execution := service.wiring.executions.latest())
        and execution.running
    ):
        print_execution_result(service, execution, options.output)
    return ExitCode.OK


def _describe_skip_risk(rule: Rule) -> str:
    return f"If you skip the {rule} rule, {RISKS_OF_SKIPPING[rule]}."


def _accept_cluster(service: Service, rolling: RollingServices, options: argparse.Namespace) -> int:
    """After confirmation, make the guard protect a rebuilt cluster instead of the original."""
    show_environment(service.installed_environment)
    tell(
        "Check that the running cluster has your data. If you accept an empty or separate "
        "cluster, a deployment will lose the original data."
    )
    if not confirm(service, "Accept this cluster?"):
        return _refuse("cancelled at the prompt")
    rolling.accept_cluster()
    _log_override(service, options, "accept cluster")
    tell(
        "The guard will protect the next healthy cluster that responds. Check `quorumshift status`."
    )
    return ExitCode.OK


def _refuse(reason: str) -> int:
    return report_exit(COMMAND, f"nothing was started: {reason}", ExitCode.REFUSED)
