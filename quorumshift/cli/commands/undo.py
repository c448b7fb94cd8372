"""``quorumshift stop`` undoes a running deployment, and ``rollback`` a finished one."""

from __future__ import annotations

import argparse
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import add_approval, add_start_options, start
from quorumshift.cli.commands.watch import PAUSE_SECONDS, follow
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import (
    CODES,
    Service,
    add_execution,
    add_options,
    add_wait,
    add_web,
    put,
    tell,
    with_service,
)
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.request import FOR_ROLLBACK, PREVIOUS

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.ports.deployments import NodeByNode
    from quorumshift.usecases.stopping import StopResult

_FOLLOWED_SECONDS = 660
"""An event starts an execution for a rolling deployment in seconds, and the periodic reconciler
within ten minutes."""


def add_stop(command: Any) -> None:
    """Define ``quorumshift stop``."""
    command.description = (
        "Stop a deployment that is in progress or held, and roll it back. Its Step Functions "
        "execution keeps running to track the rollback and move the Raft votes back, and then "
        "reports the deployment as rolled back. If the execution hasn't created a deployment yet, "
        "the command stops the execution instead. The output shows whether the deployment or the "
        "execution was stopped."
    )
    command.epilog = (
        f"with --wait, {CODES} With --no-wait: 0 as soon as the stop is acknowledged. "
        "If there is nothing to stop, the exit code is 0."
    )
    add_execution(command)
    command.add_argument(
        "--reason",
        "--comment",
        metavar="TEXT",
        default="",
        help="your reason for this action, which is recorded and visible to other users",
    )
    command.add_argument(
        "--initiator",
        metavar="TEXT",
        default="",
        help="the name to record as the initiator (default: your local user@host)",
    )
    add_wait(command, "follow the rollback until it finishes")
    add_web(command)
    add_options(command)
    command.set_defaults(run=with_service("stop", _stop))


def _stop(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.serialization import to_json
    from quorumshift.usecases.stopping import StopEffect

    latest, nodes = service.execution(options.execution), service.node_by_node
    execution = latest
    if nodes and not latest.running and (hold := nodes.hold()) and options.execution == "latest":
        execution = nodes.execution_of(hold) or latest  # later ones were refused
    stopping = service.stopping(tell, options.initiator, options.reason)
    done = _with_what_goes_on(service, stopping.stop(execution))
    execution = service.executions.describe(execution.id)
    stopped = done.effect is StopEffect.STOPPED_DEPLOYMENT
    if options.wait and nodes and stopped and not execution.running:
        tell(done.text)
        if successor := _successor(service, nodes, execution):
            code = follow("stop", service, successor, options)
            return ExitCode.ROLLED_BACK if code == ExitCode.DEPLOYED else code
        if nodes.is_deploying():
            why = (
                "the rollback is blocked, because no Step Functions execution has started for "
                "it. Run `quorumshift doctor`"
            )
            return report_exit("stop", why, ExitCode.BROKEN)
        done = replace(done, text=f"deployment {done.deployment} was rolled back")
        put(options.output, {"execution": execution.name, **to_json(done)}, lambda: done.text)
        return ExitCode.ROLLED_BACK
    if options.wait and execution.running:
        tell(done.text)
        return follow("stop", service, execution, options, from_now=True)
    put(options.output, {"execution": execution.name, **to_json(done)}, lambda: done.text)
    return ExitCode.OK


def _successor(service: Service, nodes: NodeByNode, ended: Execution) -> Execution | None:
    """Wait for the execution that follows the rollback of a deployment whose own has ended."""
    deadline = time.monotonic() + _FOLLOWED_SECONDS
    while time.monotonic() < deadline:
        deploying = nodes.is_deploying() or service.deployments.active()
        last = service.executions.latest()
        if last and last.id != ended.id and last.running:
            return last
        if not deploying:
            break
        time.sleep(PAUSE_SECONDS)
    return None


def _with_what_goes_on(service: Service, done: StopResult) -> StopResult:
    """Add a warning if nothing was stopped while another deployment is running."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.usecases.stopping import StopEffect

    if done.effect is StopEffect.STOPPED_DEPLOYMENT:
        return done
    try:
        with readable_errors(service.names):
            other = service.deployments.active()
            if other in (None, done.deployment, done.replaces):
                return done
            if service.deployments.describe(other).undoes:
                return done
    except ObservationFailed as error:  # what was done must still be reported
        text = f"{done.text}. Could not check whether another deployment is in progress: {error}"
        return replace(done, text=text)
    if hold := service.views.hold():
        return replace(done, text=f"{done.text}. However, {hold.sentence}")
    text = (
        f"{done.text}. Deployment {other} is still in progress. To stop it, pass its execution "
        "name from `quorumshift history`, or use the AWS console if it has no execution"
    )
    return replace(done, text=text)


def add_rollback(command: Any) -> None:
    """Define ``quorumshift rollback``."""
    command.description = (
        "Redeploy an earlier task definition revision, with the usual deployment safety checks. "
        "The rollback uses the image that the revision originally ran, even if its tag has moved. "
        "If the revision has been deregistered, a copy is registered. If any of the deployment's "
        "CloudWatch alarms is already firing, the rollback ignores all alarms, because the firing "
        "alarm would otherwise stop it. To undo a deployment that is still in progress, use "
        "`quorumshift stop`."
    )
    command.epilog = CODES
    command.add_argument(
        "--to",
        metavar="REVISION",
        help="the revision to roll back to: an ARN, family:revision or previous (default: the last "
        "revision that was deployed successfully before the current one)",
    )
    command.add_argument(
        "--ignore-alarms",
        action="store_true",
        help="ignore all alarms and skip the [[checks]] during this rollback; this is automatic if "
        "an alarm is already firing",
    )
    command.add_argument(
        "--no-snapshot",
        action="store_true",
        help="roll back without saving a snapshot of the cluster's data first",
    )
    command.add_argument(
        "--no-bake",
        action="store_true",
        help="in a rolling deployment, replace the remaining nodes without waiting for the first "
        "node's bake time",
    )
    add_approval(command, "--no-approval")
    add_start_options(command, goes_back=True)
    command.set_defaults(run=_rollback)


def _rollback(options: argparse.Namespace) -> int:
    if options.description is None:
        options.description = f"rollback to {options.to or 'what served before'}"
    if options.override_freeze is None:
        options.override_freeze = FOR_ROLLBACK
    return start("rollback", options, lambda service, known: _request(options, service, known))


def _request(
    options: argparse.Namespace, service: Service, known: Execution | None
) -> dict[str, Any]:
    """Build the request. An alarm that fires now may be the reason for the rollback, and would stop
    it, so alarms are then ignored. ``known``: an earlier execution of the same name."""
    from quorumshift.cli.preview import ringing

    if options.now and (why := service.engine.refusals.get("--now")):
        raise InvalidRequest(f"--now: {why}; remove this option")
    if options.no_bake and not service.node_by_node:
        raise InvalidRequest(
            "--no-bake applies only to rolling deployments; for blue/green, use --now"
        )
    target = {
        **_target(options.to, service, known),
        "approval": options.approval_at or bool(options.approval),
        "skipSnapshot": options.no_snapshot or None,
        "skipBake": options.no_bake or None,
        "asServed": service.views.rolls_back_as_served,
    }
    if service.configuration.check_functions(pre_deploy=True):
        target["asServed"] = True  # identifies a rollback, which skips the pre-deploy steps
    if options.now:
        target["deploymentConfig"] = service.blue_green.all_at_once
    if known is not None:
        return target | {key: known.request.get(key) for key in ("ignoreAlarms", "asServed")}
    return {**target, "ignoreAlarms": True if options.ignore_alarms or ringing(service) else None}


def _target(to: str | None, service: Service, known: Execution | None) -> dict[str, Any]:
    """Resolve ``previous`` now, so that the preview shows what is deployed. ``known``: an earlier
    execution of the same name."""
    if known is not None and to in (None, PREVIOUS):
        return {"taskDefinition": known.request.get("taskDefinition")}
    if to in (None, PREVIOUS):
        return {"taskDefinition": service.views.previous()}
    return {"taskDefinition": to}
