"""Shows a recovery plan, and has the operator confirm it."""

import argparse
import sys

from quorumshift.cli.output import tell
from quorumshift.cli.prompts import ask_yes_no, format_prompt, has_terminal, show_environment
from quorumshift.cli.service import Service
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan
from quorumshift.report.render.recovery import format_recovery_page


def may_overwrite(options: argparse.Namespace) -> bool:
    """Whether the snapshot may replace a working cluster's data, once that's confirmed.

    Without ``--overwrite``, that takes the prompts. Scripts can rely on ``--snapshot`` with
    ``--confirm`` alone being harmless for a cluster that has its data.
    """
    will_ask = options.confirm is None and has_terminal()
    return bool(options.snapshot and (options.overwrite or will_ask))


def confirm(service: Service, plan: RecoveryPlan, options: argparse.Namespace) -> str | None:
    """Show the plan and ask for confirmation twice, unless ``--confirm`` was passed. Return
    ``None`` if the recovery is confirmed, or else the reason why it isn't."""
    service_name, environment = service.names.root, service.installed_environment
    show_environment(environment)
    tell(format_recovery_page(plan))
    if options.confirm is not None:
        if options.confirm != service_name:
            return f"--confirm must match the service name {service_name}, not {options.confirm}"
        return None
    if not has_terminal():
        return f"cannot ask for confirmation without a terminal; add --confirm {service_name}"
    if not ask_yes_no(format_prompt(environment, _build_question(service_name, plan))):
        return "cancelled at the prompt"
    warning = "" if plan.overwrites else "This cannot be undone. "
    tell(f"{warning}Type the service name to continue:")
    if sys.stdin.readline().strip() != service_name:
        return f"the name you typed does not match {service_name}"
    return None


def _build_question(service_name: str, plan: RecoveryPlan) -> str:
    if plan.overwrites:
        return f"Replace the data of {service_name} with this snapshot?"
    if not plan.address:
        return "Start a new, empty cluster?"
    method = "from the snapshot" if plan.snapshot else "as a single-node cluster"
    return f"Start {plan.address} {method}?"
