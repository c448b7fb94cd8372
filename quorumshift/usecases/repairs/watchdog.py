"""Cleans up after an execution or a hook that was stopped from outside, where no ``Catch`` runs.

The watchdog resumes a handover, fails the hook that waits for it, or rolls the deployment back.
Every step may be repeated.

The watchdog resumes a stopped handover once: half a handover is worse than either end, yet an
operator must be able to stop it.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.deployment.rollback import EndedHandover, Recovery
from quorumshift.domain.errors import InvalidRequest, Transient, without_retry_hint
from quorumshift.domain.execution_state import CaughtError, DeploymentRef, DeployState, ExecutionRef
from quorumshift.domain.handover.steps import HandoverInput, awaits_answer
from quorumshift.domain.messages.failure import STEPS_CONTINUE
from quorumshift.domain.messages.notice import (
    build_handover_resumed_notice,
    build_watchdog_cleanup_notice,
)
from quorumshift.domain.messages.outcome import Messages
from quorumshift.domain.request.request import parse_request
from quorumshift.domain.serialization import to_json
from quorumshift.names import HOOKS, to_kebab_case
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.usecases.repairs.reconcile import HandoverResumer
from quorumshift.usecases.retries import find_deployment

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings
    from quorumshift.ports.deployments import Deployments, Handovers
    from quorumshift.ports.system import Clock, Notifier
    from quorumshift.usecases.deployment.ending import Finalizer, TrafficMeter

_ATTEMPT_MINUTES = 12
"""How long each attempt of a hook waits for AWS."""
_FAILED, _ABORTED = "FAILED", "ABORTED"
_TEXT_BY_STATUS = {_ABORTED: "was aborted", "TIMED_OUT": "timed out"}


@dataclass(frozen=True, slots=True)
class EndedExecution:
    """An execution that did not succeed, as EventBridge reports it.

    ``started``, ``stopped``: epoch seconds. ``redrives``: how often it was resumed. ``input``:
    JSON; empty if it is too long for an event (AWS Step Functions Developer Guide, "EventBridge for
    Step Functions execution status changes").
    """

    arn: str
    status: str
    started: float
    stopped: float
    redrives: int
    input: str
    error: CaughtError


def build_crash_result(function: str, error: str, message: str, attempts: int | None) -> HookResult:
    """Build the failed result of a hook whose ``function`` ended with ``error``.

    After an AWS outage it's marked ``could_not_run``, because green isn't to blame.
    """
    stage = next((name for name in HOOKS if function.endswith("-" + to_kebab_case(name))), function)
    reason = f"{function} failed without reporting a result ({error}: {message})"
    is_transient = error == Transient.__name__
    if is_transient:
        waited = f"{attempts or 'all'} attempts of {_ATTEMPT_MINUTES} minutes each"
        reason = f"AWS did not respond after {waited}: {without_retry_hint(message)}"
    return HookResult(stage, passed=False, reason=reason.rstrip(": "), could_not_run=is_transient)


@dataclass(frozen=True, slots=True)
class Watchdog:
    """Acts on executions of ``deploy`` and ``handover`` that have ended early."""

    settings: Settings
    deployments: Deployments
    handovers: Handovers
    notifier: Notifier
    clock: Clock
    check_strategy: Callable[[str], object]

    def after_handover(
        self, ended: EndedExecution, respond: Callable[[HookInvocation, HookResult], None]
    ) -> dict[str, str | None]:
        """Handle a handover execution that ended early: resume it, or call ``respond`` to fail its
        hook.

        In the result, ``fate`` is the decision, and ``answered`` is the deployment whose hook was
        failed (``Recovery.ANSWER``), if any.
        """
        handover_input = HandoverInput.read(json.loads(ended.input or "{}"))
        hook = HookInvocation(
            handover_input.deployment, handover_input.hook if awaits_answer(handover_input) else ""
        )
        handover = EndedHandover(
            execution=ended.arn,
            status=ended.status,
            stopped=ended.status == _ABORTED,
            resumed=ended.redrives,
            age=self.clock.now() - ended.started,
        )
        decision = HandoverResumer(self.deployments, self.handovers).try_to_resume(handover, hook)
        if decision is Recovery.RESUME:
            self.notifier.notify(
                build_handover_resumed_notice(self.settings.service, hook.deployment, ended.arn)
            )
        if decision is not Recovery.ANSWER:
            return {"answered": None, "fate": decision.value}
        reason = f"the handover execution was interrupted ({ended.status})"
        if ended.status == _FAILED:  # the operator reads this if the handover logged no reason
            reason = f"the handover failed with {ended.error.name}: {ended.error.message}"
        respond(hook, HookResult(HANDOVER_STAGE, passed=False, reason=reason))
        return {"answered": hook.deployment, "fate": decision.value, "reason": reason}

    def after_deploy(
        self, ended: EndedExecution, finalizer: Finalizer, meter: TrafficMeter
    ) -> dict[str, str | bool]:
        """Clean up after a deploy execution that failed, timed out or was aborted: stop its
        deployment, move the votes back to blue, and notify the operator.

        ``touched`` in the result says whether there was a deployment to clean up.
        """
        since = datetime.fromtimestamp(ended.started, UTC).isoformat()
        if ended.status == _FAILED:
            deployment = self.deployments.find_by_execution(ended.arn, since)
            needs_cleanup = finalizer.left_behind(deployment)
            if not needs_cleanup:
                return {"touched": False, "cause": "the execution has already ended and cleaned up"}
        else:
            # An interrupted execution's function may still be creating a deployment, so this waits.
            deployment = find_deployment(
                self.deployments, self.clock, ended.arn, since, ended.stopped
            )
        progress = self.deployments.describe(deployment).progress if deployment else None
        result = finalizer.after_failure(ended.arn, since, deployment or "")
        # ``runs_on`` means that the attempt to stop the deployment failed.
        still_running = result.runs_on and progress is DeploymentStatus.RUNNING
        if deployment and not still_running and finalizer.needs_votes_back(deployment, progress):
            self.handovers.hand_back(deployment)  # which also releases the locks
        # The meter adds which revision is serving traffic to the description of the cleanup.
        status_text = meter.complete(result)
        if ended.status == _FAILED:  # its last state has already reported the cause
            self.notifier.notify(
                build_watchdog_cleanup_notice(self.settings.service, ended.arn, status_text)
            )
            return {"touched": result.touched, "cause": status_text}
        cause = f"the execution {_TEXT_BY_STATUS[ended.status]} before it could clean up"
        state = DeployState(
            data=self._parse_execution_input(ended),
            failure=CaughtError(ended.status, cause),
            execution=ExecutionRef(ended.arn),
            deployment=DeploymentRef(deployment or ""),
        )
        request = state.known_request
        has_steps = any(check.is_pre_deploy for check in self.settings.checks)
        if has_steps and request and request.runs_pre_deploy:
            status_text = status_text.replace(
                "Nothing was touched", f"Nothing was deployed, but {STEPS_CONTINUE}"
            )
        outcome = Messages(self.settings.service).failed(state, status_text, result.touched)
        self.notifier.notify(outcome.notification)
        return {"touched": result.touched, "cause": outcome.cause}

    def _parse_execution_input(self, ended: EndedExecution) -> dict[str, object]:
        """Return ``{"request": ...}`` for the execution's input, or ``{}`` if that is missing or
        invalid."""
        try:
            execution_input = json.loads(ended.input)
            request = parse_request(
                execution_input, self.settings.deployment_config, check_strategy=self.check_strategy
            )
            return {"request": to_json(request)}
        except ValueError, InvalidRequest:
            return {}
