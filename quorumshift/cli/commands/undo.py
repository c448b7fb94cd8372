"""``quorumshift stop`` undoes a running deployment, and ``rollback`` a finished one."""

import argparse
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import (
    add_approval_options,
    add_start_options,
    start_deployment,
)
from quorumshift.cli.commands.watch import PAUSE_SECONDS, follow_execution
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import (
    CODES,
    add_audit_options,
    add_execution,
    add_options,
    add_wait,
    add_web,
)
from quorumshift.cli.output import put, tell
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.request import FOR_ROLLBACK, PREVIOUS
from quorumshift.report.read.modes import choose_forecaster

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.ports.guard import Guard
    from quorumshift.usecases.deployment.deployment_stopper import StopResult

_EXECUTION_START_TIMEOUT_SECONDS = 660
"""How long to wait for a rollback's execution. An event normally starts it in seconds, and
otherwise the periodic reconciler does within ten minutes."""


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
    add_audit_options(command, "--reason", "--comment")
    add_wait(command, "follow the rollback until it finishes")
    add_web(command)
    add_options(command)
    command.set_defaults(run=with_service("stop", _run_stop))


def _run_stop(service: Service, options: argparse.Namespace) -> int:
    """Stop the selected execution's deployment, follow the rollback unless ``--no-wait`` was
    passed, and return the exit code.

    A rolling deployment can outlive its execution, for example when it's held. The guard then
    starts a new execution for the rollback, whose success is reported as ``ROLLED_BACK``.
    """
    from quorumshift.report.model.results import Stopped
    from quorumshift.usecases.deployment.deployment_stopper import StopEffect

    execution = service.execution(options.execution)
    rolling = service.wiring.node_by_node
    hold = rolling.hold() if rolling and not execution.running else None
    if rolling and hold and options.execution == "latest":
        # Stop the held deployment. Any executions after its own were refused.
        execution = rolling.execution_of(hold) or execution
    stopper = service.stopping(tell, options.initiator or "", options.reason)
    result = _warn_if_still_deploying(service, stopper.stop(execution))
    execution = service.wiring.executions.describe(execution.id)
    stopped_deployment = result.effect is StopEffect.STOPPED_DEPLOYMENT
    if options.wait and rolling and stopped_deployment and not execution.running:
        tell(result.text)
        if successor := _wait_for_rollback_execution(service, rolling, execution):
            exit_code = follow_execution("stop", service, successor, options)
            return ExitCode.ROLLED_BACK if exit_code == ExitCode.DEPLOYED else exit_code
        if rolling.is_deploying():
            reason = (
                "the rollback is blocked, because no Step Functions execution has started for "
                "it. Run `quorumshift doctor`"
            )
            return report_exit("stop", reason, ExitCode.BROKEN)
        result = replace(result, text=f"deployment {result.deployment} was rolled back")
        put(options.output, Stopped(execution.name, result), lambda: result.text)
        return ExitCode.ROLLED_BACK
    if options.wait and execution.running:
        tell(result.text)
        return follow_execution("stop", service, execution, options, from_now=True)
    put(options.output, Stopped(execution.name, result), lambda: result.text)
    return ExitCode.OK


def _wait_for_rollback_execution(
    service: Service, rolling: Guard, ended: Execution
) -> Execution | None:
    """Wait for a new execution to track the rollback, after the deployment's own has ``ended``.

    Returns ``None`` if the rollback finishes first, or if no execution starts in time.
    """
    deadline = time.monotonic() + _EXECUTION_START_TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        deploying = rolling.is_deploying() or service.wiring.deployments.active()
        latest = service.wiring.executions.latest()
        if latest and latest.id != ended.id and latest.running:
            return latest
        if not deploying:
            break
        time.sleep(PAUSE_SECONDS)
    return None


def _warn_if_still_deploying(service: Service, result: StopResult) -> StopResult:
    """Add a warning to ``result`` if no deployment was stopped, but another one is in progress or
    held. A rollback doesn't count, and neither does a deployment that the execution preempted."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.usecases.deployment.deployment_stopper import StopEffect

    if result.effect is StopEffect.STOPPED_DEPLOYMENT:
        return result
    try:
        with readable_errors(service.names):
            active_id = service.wiring.deployments.active()
            if active_id in (None, result.deployment, result.replaces):
                return result
            if service.wiring.deployments.describe(active_id).undoes:
                return result
    except ObservationFailed as error:  # what was done must still be reported
        text = f"{result.text}. Could not check whether another deployment is in progress: {error}"
        return replace(result, text=text)
    if hold := service.live.find_hold():
        return replace(result, text=f"{result.text}. However, {hold.sentence}")
    text = (
        f"{result.text}. Deployment {active_id} is still in progress. To stop it, pass its "
        "execution name from `quorumshift history`, or use the AWS console if it has no execution"
    )
    return replace(result, text=text)


def add_rollback(command: Any) -> None:
    """Define ``quorumshift rollback``."""
    command.description = (
        "Redeploy an earlier task definition revision, with the usual deployment safety checks. "
        "The rollback uses the image that the revision originally ran, even if its tag has moved. "
        "If the revision has been deregistered, a copy is registered. If any of the deployment's "
        "CloudWatch alarms is already firing, the rollback ignores all alarms, because the firing "
        "alarm would otherwise stop it. To undo a deployment that is still in progress, use "
        "`quorumshift stop`. If the latest release has already been rolled back or was never "
        "deployed, going further back requires --to or your confirmation, so --yes is refused."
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
    add_approval_options(command, "--no-approval")
    add_start_options(command, is_rollback=True)
    command.set_defaults(run=_run_rollback)


def _run_rollback(options: argparse.Namespace) -> int:
    """Deploy an earlier revision, and return the exit code. A rollback overrides any freeze."""
    if options.description is None:
        options.description = f"rollback to {options.to or 'what served before'}"
    if options.override_freeze is None:
        options.override_freeze = FOR_ROLLBACK
    return start_deployment(
        "rollback",
        options,
        lambda service, existing: _build_rollback_request(options, service, existing),
    )


def _build_rollback_request(
    options: argparse.Namespace, service: Service, existing: Execution | None
) -> dict[str, Any]:
    """Build the rollback's part of the execution input. Keys that are ``None`` aren't sent.

    If an alarm is firing, all alarms are ignored: it may be the reason for the rollback, and would
    stop it. ``existing`` is an execution with the same name. Its choices are reused, so that
    repeating the command builds the same request.
    """
    from quorumshift.cli.preview import list_firing_alarms

    # `refusals` maps each option that the engine doesn't support to the reason.
    if options.now and (reason := service.wiring.engine.refusals.get("--now")):
        raise InvalidRequest(f"--now: {reason}; remove this option")
    if options.no_bake and service.configuration.is_blue_green:
        raise InvalidRequest(
            "--no-bake applies only to rolling deployments; for blue/green, use --now"
        )
    request = {
        "taskDefinition": _resolve_revision(options.to, service, existing),
        "approval": options.approval_at or bool(options.approval),
        "skipSnapshot": options.no_snapshot or None,
        "skipBake": options.no_bake or None,
        # Identifies a rollback, which skips the pre-deploy steps and uses the digests that ran.
        "asServed": True,
    }
    if options.now:
        request["deploymentConfig"] = service.wiring.blue_green.all_at_once
    if existing is not None:
        return request | {"ignoreAlarms": existing.request.get("ignoreAlarms")}
    return {
        **request,
        "ignoreAlarms": True if options.ignore_alarms or list_firing_alarms(service.live) else None,
    }


def _resolve_revision(revision: str | None, service: Service, existing: Execution | None) -> Any:
    """Return the request's ``taskDefinition`` for the value of ``--to``.

    ``previous`` is resolved now, so that the preview shows what will be deployed. If an execution
    with the same name exists, ``previous`` means the revision that it was started with.
    """
    if revision not in (None, PREVIOUS):
        return revision
    if existing is not None:
        return existing.request.get("taskDefinition")
    return choose_forecaster(service.live).find_previous_revision(service.live)
