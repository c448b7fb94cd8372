"""``quorumshift approve`` and ``reject``: decide on a deployment that waits for an approval."""

from __future__ import annotations

import argparse
from functools import partial
from typing import Any

from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import Service, add_options, put, somebody, with_service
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
    _add_options(command)
    command.set_defaults(run=with_service("approve", partial(_decide, approved=True)))


def _add_options(command: Any) -> None:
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
    command.add_argument(
        "--comment",
        metavar="TEXT",
        default="",
        help="your reason for this action, which is recorded and visible to other users",
    )
    command.add_argument(
        "--initiator",
        metavar="TEXT",
        help="the name to record as the initiator (default: your local user@host)",
    )
    add_options(command)


def _decide(service: Service, options: argparse.Namespace, *, approved: bool) -> int:
    command = "approve" if approved else "reject"
    if hold := service.views.hold():
        return report_exit(command, f"no approval is pending; {hold.sentence}", ExitCode.REFUSED)
    running = service.deployments.active()
    if running is None or options.deployment not in (None, running):
        text = f"the deployment in progress is {running}, not {options.deployment}"
        return report_exit(
            command, text if running else "no deployment is in progress", ExitCode.REFUSED
        )
    try:
        pause, said = service.approver.decide(
            running,
            PAUSES.get(options.at),
            approved=approved,
            who=options.initiator or somebody(),
            comment=options.comment,
        )
    except InvalidRequest as error:
        return report_exit(command, error, ExitCode.REFUSED)
    service.views.log_overruling(command, running, options.initiator or somebody(), options.comment)
    document = {
        "deployment": running,
        "at": pause.name,
        "approved": approved,
        "reason": said.reason,
    }
    words = service.messages
    then = f"next, {words.after_approval(pause)}" if approved else words.after_rejection
    text = f"Deployment {running} was {said.reason}; {then}. Follow it with `quorumshift watch`."
    put(options.output, document, lambda: text)
    return ExitCode.OK


def add_reject(command: Any) -> None:
    """Define ``quorumshift reject``."""
    command.description = (
        "Reject the deployment that is waiting for approval, and roll it back to the old version. "
        "If another tool started a rolling deployment, the guard holds it (halts it without a "
        "rollback) instead, unless deployment.roll_back_others is true. To cancel a deployment "
        "that isn't waiting for approval, use `quorumshift stop`."
    )
    _add_options(command)
    command.set_defaults(run=with_service("reject", partial(_decide, approved=False)))
