"""``quorumshift unlock`` and ``pause``: let the operator override the guard."""

import argparse
from typing import TYPE_CHECKING, Any

from quorumshift.cli.durations import parse_duration_seconds
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_audit_options, add_options, somebody
from quorumshift.cli.output import put, tell
from quorumshift.cli.prompts import NO_TERMINAL, confirm, has_terminal, show_environment
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import to_description
from quorumshift_guard.report.access import get_deployments

if TYPE_CHECKING:
    from quorumshift_guard.operator_overrides import OperatorOverrides

_DEFAULT_UNLOCK_SECONDS = 3600
_MAX_UNLOCK_SECONDS = 48 * 3600
_READ_TIMEOUT_SECONDS = 10


def build_overruler(service: Service) -> OperatorOverrides:
    """Build the object that applies an operator's overrides, such as unlocks and pauses, to the
    guard. Raises ``InvalidRequest`` for a blue/green service."""
    from quorumshift.names import RECONCILE
    from quorumshift_guard.operator_overrides import OperatorOverrides

    if service.configuration.is_blue_green:
        raise InvalidRequest(
            'this command requires the "rolling" engine. To stop a blue/green deployment, run '
            "`quorumshift stop`"
        )
    deployments = get_deployments(service.live)
    lambda_client = service.client("lambda", _READ_TIMEOUT_SECONDS)
    reconciler_name = service.names.function(RECONCILE)
    return OperatorOverrides(deployments, lambda_client, reconciler_name, tell)


def add_unlock(command: Any) -> None:
    """Define ``quorumshift unlock``."""
    command.description = (
        "Override the guard's safety rules and remove the locks (ECS task scale-in protection) "
        "from the given nodes, so that ECS can stop them. Use this to deploy a fix while the "
        "cluster is down, or for a change that must restart all nodes together. The command shows "
        "what you could lose and asks for confirmation. The guard won't lock those nodes again or "
        "roll back a deployment until the --for period ends or you run `quorumshift resume`. The "
        "command works during an outage of other AWS services, as long as ECS is available."
    )
    command.epilog = (
        "exit codes: 0 unlocked; 1 the command failed; 2 bad usage; 4 you cancelled at the prompt, "
        "or the configuration file is another environment's."
    )
    command.add_argument(
        "nodes",
        nargs="*",
        metavar="NODE",
        help="a node to unlock, given by its address or its name in `quorumshift status`",
    )
    command.add_argument("--all", action="store_true", help="unlock every node")
    command.add_argument(
        "--for",
        dest="seconds",
        type=parse_duration_seconds,
        default=_DEFAULT_UNLOCK_SECONDS,
        metavar="TIME",
        help="how long the nodes stay unlocked, such as 90s, 20m or 1h30m (default: 1h; maximum: "
        "48h)",
    )
    add_audit_options(command, "--reason")
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    add_options(command)
    command.set_defaults(run=with_service("unlock", _run_unlock))


def _run_unlock(service: Service, options: argparse.Namespace) -> int:
    """Show the risk, ask for confirmation, unlock the chosen nodes, and return the exit code."""
    from quorumshift.report.model.results import Unlocked

    if bool(options.nodes) == options.all:
        raise InvalidRequest(
            "specify either the nodes to unlock or --all. Run `quorumshift status` to list the "
            "nodes"
        )
    if options.seconds > _MAX_UNLOCK_SECONDS:
        raise InvalidRequest(
            "--for cannot exceed 48h. To remove the guard, run `quorumshift uninstall`"
        )
    if not options.yes and not has_terminal():
        raise InvalidRequest(NO_TERMINAL)
    overrides = build_overruler(service)
    initiator = to_description(options.initiator or somebody())
    reason = to_description(options.reason)
    unlock, risk = overrides.plan_unlock(options.nodes, options.seconds, initiator, reason)
    show_environment(service.installed_environment)
    tell(risk)
    if not confirm(service, f"Unlock {unlock.nodes}?"):
        return report_exit("unlock", "cancelled; nothing was changed", ExitCode.REFUSED)
    released = overrides.unlock(unlock)
    text = f"{unlock.text} When you are done, run `quorumshift resume`."
    put(options.output, Unlocked(unlock, tuple(released)), lambda: text)
    return ExitCode.OK


def add_pause(command: Any) -> None:
    """Define ``quorumshift pause``."""
    command.description = (
        "Pause a rolling deployment before it replaces the next node, until you run `quorumshift "
        "resume`. A replacement that has already started still finishes. If the new version fails "
        "during the pause, it's rolled back as usual. If the deployment reaches its deadline, it's "
        "held (halted without a rollback)."
    )
    command.epilog = (
        "exit codes: 0 paused; 1 the command failed; 2 bad usage; 4 there is no deployment to "
        "pause (you can't pause a rollback)."
    )
    add_audit_options(command, "--reason")
    add_options(command)
    command.set_defaults(run=with_service("pause", _run_pause))


def _run_pause(service: Service, options: argparse.Namespace) -> int:
    """Pause the unfinished deployment, log who did so and why, and return the exit code."""
    from quorumshift.report.model.results import Paused

    overrides = build_overruler(service)
    initiator = to_description(options.initiator or somebody())
    reason = to_description(options.reason)
    paused_by = f"{initiator} ({reason})" if reason else initiator
    record = overrides.find_unfinished_deployment()
    if not (record and overrides.pause(record, paused_by)):
        text = (
            "no deployment is rolling out, so there is nothing to pause; see `quorumshift status`"
        )
        return report_exit("pause", text, ExitCode.REFUSED)
    service.log_override("pause", record.id, initiator, reason)
    text = (
        f"Deployment {record.id} will pause before the next node. To continue, run "
        "`quorumshift resume`."
    )
    put(options.output, Paused(record.id, text), lambda: text)
    return ExitCode.OK
