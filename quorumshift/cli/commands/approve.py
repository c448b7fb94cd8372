"""``quorumshift approve``: lets a deployment go on that waits for a person."""

from __future__ import annotations

import argparse
from typing import Any

from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.service import Service, add_options, explained, put, somebody
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.errors import InvalidRequest

SAID = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Approve the deployment that is under way. Then users get the new version, or the votes "
        "move to it. Only a deployment that asks for an approval waits for one."
    )
    add_answer_options(verb)
    verb.set_defaults(run=run)


def add_answer_options(verb: Any) -> None:
    """Add what both answers take."""
    verb.epilog = (
        "exit codes: 0 done; 1 the command broke; 2 bad usage; 4 no deployment waits for an "
        "approval, it has another answer already, or it is too late."
    )
    verb.add_argument(
        "deployment",
        nargs="?",
        metavar="DEPLOYMENT",
        help="its id, as the message says it (default: the one that is under way)",
    )
    verb.add_argument(
        "--at",
        choices=list(PAUSES),
        metavar="PAUSE",
        help=f"which approval you mean: {' or '.join(PAUSES)} (default: the latest)",
    )
    verb.add_argument("--comment", metavar="TEXT", default="", help="why; everybody can read it")
    verb.add_argument(
        "--initiator", metavar="TEXT", help="who says it (default: user@host of this machine)"
    )
    add_options(verb)


def run(options: argparse.Namespace) -> int:
    """Approve it; return the exit code."""
    return explained(
        "approve", options, lambda service: answer("approve", service, options, approved=True)
    )


def answer(verb: str, service: Service, options: argparse.Namespace, *, approved: bool) -> int:
    """Give a person's answer."""
    running = service.deployments.active()
    if running is None or options.deployment not in (None, running):
        text = f"{running} is under way, not {options.deployment}"
        return say(verb, text if running else "no deployment is under way", ExitCode.REFUSED)
    try:
        pause, said = service.approver.decide(
            running,
            PAUSES.get(options.at),
            approved=approved,
            who=options.initiator or somebody(),
            comment=options.comment,
        )
    except InvalidRequest as error:
        return say(verb, error, ExitCode.REFUSED)
    document = {
        "deployment": running,
        "at": pause.name,
        "approved": approved,
        "reason": said.reason,
    }
    then = f"{pause.then} next" if approved else "it is rolled back"
    text = f"Deployment {running} was {said.reason}; {then}. Follow it with `quorumshift watch`."
    put(options.output, document, lambda: text)
    return SAID
