"""``quorumshift approve`` and ``reject``: decide on a deployment that waits for an approval."""

import argparse
from functools import partial
from typing import Any

from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_audit_options, add_options, somebody
from quorumshift.cli.output import put
from quorumshift.cli.prompts import show_environment
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.errors import InvalidRequest


def add_approve(command: Any) -> None:
    """Define ``quorumshift approve``."""
    command.description = (
        "Approve the deployment that is waiting for approval. Depending on where it's waiting, a "
        "blue/green deployment then shifts traffic or moves the Raft votes to the new version, "
        "and a rolling deployment replaces its first node or the remaining nodes. A deployment "
        "waits for approval only if you ask it to, for example with deployment.approve or `deploy "
        "--approval`."
    )
    _add_decision_options(command)
    command.set_defaults(run=with_service("approve", partial(_record_decision, approved=True)))


def _add_decision_options(command: Any) -> None:
    command.epilog = (
        "exit codes: 0 decision recorded; 1 the command failed; 2 bad usage; 4 no deployment is "
        "waiting for approval, a different decision was already recorded, or it's too late to "
        "approve or reject the deployment."
    )
    command.add_argument(
        "deployment",
        nargs="?",
        metavar="DEPLOYMENT",
        help="the deployment ID from the approval notification (default: the deployment in "
        "progress)",
    )
    command.add_argument(
        "--at",
        choices=list(PAUSES),
        metavar="PAUSE",
        help=f"the approval point that you're approving or rejecting: {' or '.join(PAUSES)} "
        "(default: the most recent one)",
    )
    add_audit_options(command, "--comment")
    add_options(command)


def _record_decision(service: Service, options: argparse.Namespace, *, approved: bool) -> int:
    """Approve or reject the deployment in progress, and return the exit code.

    The decision is refused if the deployment is held, isn't the one that the operator named, or
    isn't waiting for an approval.
    """
    from quorumshift.report.model.results import Answer
    from quorumshift.wiring.deployment import DeploymentWiring

    command = "approve" if approved else "reject"
    if hold := service.live.find_hold():
        return report_exit(command, f"no approval is pending; {hold.sentence}", ExitCode.REFUSED)
    active_id = service.wiring.deployments.active()
    if active_id is None or options.deployment not in (None, active_id):
        text = "no deployment is in progress"
        if active_id:
            text = f"the deployment in progress is {active_id}, not {options.deployment}"
        return report_exit(command, text, ExitCode.REFUSED)
    try:
        approval_point, decision = service.wiring.job(DeploymentWiring).approver.decide(
            active_id,
            PAUSES.get(options.at),  # `None` selects the most recent approval point
            approved=approved,
            who=options.initiator or somebody(),
            comment=options.comment,
        )
    except InvalidRequest as error:
        return report_exit(command, error, ExitCode.REFUSED)
    service.log_override(command, active_id, options.initiator or somebody(), options.comment)
    if approved:
        next_step = f"next, {service.wiring.messages.after_approval(approval_point)}"
    else:
        next_step = service.wiring.messages.after_rejection
    text = (
        f"Deployment {active_id} was {decision.reason}; {next_step}. Follow it with "
        "`quorumshift watch`."
    )
    show_environment(service.installed_environment)
    put(
        options.output,
        Answer(active_id, approval_point.name, approved, decision.reason),
        lambda: text,
    )
    return ExitCode.OK


def add_reject(command: Any) -> None:
    """Define ``quorumshift reject``."""
    command.description = (
        "Reject the deployment that is waiting for approval, and roll it back to the old version. "
        "If another tool started a rolling deployment, the guard holds it (halts it without a "
        "rollback) instead, unless deployment.roll_back_others is true. To cancel a deployment "
        "that isn't waiting for approval, use `quorumshift stop`."
    )
    _add_decision_options(command)
    command.set_defaults(run=with_service("reject", partial(_record_decision, approved=False)))
