"""``quorumshift stop``: stops what an execution deploys, and rolls it back."""

from __future__ import annotations

import argparse
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.watch import follow
from quorumshift.cli.service import (
    CODES,
    Service,
    add_execution,
    add_options,
    add_wait,
    add_web,
    explained,
    put,
    tell,
)
from quorumshift.domain.errors import ObservationFailed

if TYPE_CHECKING:
    from quorumshift.usecases.stopping import StopResult

ACKNOWLEDGED = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Stop a deployment and roll it back. The execution follows the rollback, moves the votes "
        "back and ends as rolled back. If no deployment exists yet, stop the execution itself. "
        "The result says which of the two was done."
    )
    verb.epilog = f"with --wait, {CODES} With --no-wait: 0 as soon as the stop is acknowledged."
    add_execution(verb)
    verb.add_argument(
        "--reason", "--comment", metavar="TEXT", default="", help="why; everybody can read it"
    )
    verb.add_argument(
        "--initiator",
        metavar="TEXT",
        default="",
        help="who stops it (default: user@host of this machine)",
    )
    add_wait(verb, "follow the rollback to its end")
    add_web(verb)
    add_options(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Stop it; return the exit code."""
    return explained("stop", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.data import to_json

    execution = service.execution(options.execution)
    stopping = service.stopping(tell, options.initiator, options.reason)
    done = _with_what_goes_on(service, stopping.stop(execution))
    execution = service.executions.describe(execution.id)
    if options.wait and execution.running:
        tell(done.text)
        return follow("stop", service, execution, options, from_now=True)
    put(options.output, {"execution": execution.name, **to_json(done)}, lambda: done.text)
    return ACKNOWLEDGED


def _with_what_goes_on(service: Service, done: StopResult) -> StopResult:
    """Whoever reads that there was nothing to stop must not think that nothing is deployed."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.usecases.stopping import StopEffect

    if done.deed is StopEffect.STOPPED_DEPLOYMENT:
        return done
    try:
        with readable_errors(service.names):
            other = service.deployments.active()
            if other in (None, done.deployment, done.replaces):
                return done
            if service.deployments.describe(other).undoes:
                return done
    except ObservationFailed as error:  # what was done must still be told
        text = f"{done.text}. It is not known whether another deployment is under way: {error}"
        return replace(done, text=text)
    text = (
        f"{done.text}. Deployment {other} is under way, and was not stopped: name its execution "
        "(`quorumshift history` lists them), or stop it in the AWS console if it has none"
    )
    return replace(done, text=text)
