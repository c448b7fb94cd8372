"""Invokes a deployment's lifecycle hooks, and receives their results.

A hook's Lambda function gets a deployment ID and a hook execution ID. Any caller that has both can
report the result with PutLifecycleEventHookExecutionStatus.
"""

import json
import secrets
import threading
from collections.abc import Callable
from dataclasses import dataclass

import botocore.exceptions

from awsstage.codedeploy.errors import EventFailed, refuse
from awsstage.codedeploy.models import Deployment
from awsstage.core.world import World

TIMEOUT_SECONDS = 3600.0
"""Simulated seconds in which a hook must report its result."""
MIN_REAL_TIMEOUT_SECONDS = 240.0
"""Applies at any speed, because hooks wait for processes that run in real time."""

Wait = Callable[[Callable[[], bool], float], bool]
"""``wait(condition, simulated_seconds)`` returns whether the condition became true in time. It
raises an exception if the deployment is interrupted."""


@dataclass
class Invocation:
    """One hook execution.

    ``answer``: ``Succeeded`` or ``Failed``, or empty until the result is reported.
    ``closed``: whether the deployment has stopped waiting, so that a result is rejected.
    """

    deployment: Deployment
    event: str
    answer: str = ""
    closed: bool = False


class Hooks:
    """Tracks the hook invocations of all deployments, by hook execution ID."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._invocations: dict[str, Invocation] = {}
        self._lock = threading.Lock()

    def ask(self, deployment: Deployment, event: str, function: str, wait: Wait) -> None:
        """Invoke a hook and wait for its result. Raise :class:`EventFailed` unless it succeeds."""
        execution_id = secrets.token_urlsafe(48)
        invocation = Invocation(deployment, event)
        with self._lock:
            self._invocations[execution_id] = invocation
        try:
            self._invoke(function, deployment.id, execution_id)
            timeout = max(TIMEOUT_SECONDS, MIN_REAL_TIMEOUT_SECONDS * self._world.speed)
            if not wait(lambda: bool(invocation.answer), timeout):
                raise EventFailed(
                    "HOOK_EXECUTION_FAILURE",
                    f"{function} gave no answer to {event} within {TIMEOUT_SECONDS:.0f} seconds.",
                    "ScriptTimedOut",
                )
        finally:
            with self._lock:
                invocation.closed = True
        if invocation.answer == "Failed":
            raise EventFailed(
                "HOOK_EXECUTION_FAILURE",
                f"The lifecycle event {event} failed: {function} answered Failed.",
                "ScriptFailed",
            )

    def answer(self, deployment: Deployment, execution_id: str | None, status: str | None) -> None:
        """Handle PutLifecycleEventHookExecutionStatus: store the result, and wake the
        deployment."""
        if status not in ("Succeeded", "Failed"):
            raise refuse(
                "InvalidLifecycleEventHookExecutionStatusException",
                f"{status} is no answer; Succeeded and Failed are.",
            )
        with self._lock:
            invocation = self._invocations.get(execution_id or "")
            if invocation is None or invocation.deployment is not deployment:
                raise refuse(
                    "InvalidLifecycleEventHookExecutionIdException",
                    "The lifecycle event hook execution id is not one of this deployment.",
                )
            if invocation.closed or invocation.answer:
                raise refuse(
                    "LifecycleEventAlreadyCompletedException",
                    f"The lifecycle event {invocation.event} has been completed already.",
                )
            invocation.answer = status
        self._world.events.say(
            "hook",
            f"{invocation.event} hook reported {status}",
            deployment=deployment.id,
            event=invocation.event,
            answer=status,
        )
        with deployment.changed:
            deployment.changed.notify_all()

    def _invoke(self, function: str, deployment_id: str, execution_id: str) -> None:
        """Invoke the hook's function asynchronously, or raise :class:`EventFailed`."""
        payload = {"DeploymentId": deployment_id, "LifecycleEventHookExecutionId": execution_id}
        try:
            self._world.client("lambda").invoke(
                FunctionName=function,
                InvocationType="Event",
                Payload=json.dumps(payload).encode(),
            )
        except botocore.exceptions.ClientError as error:
            code = error.response["Error"]["Code"]
            raise EventFailed(
                "INVALID_LAMBDA_FUNCTION",
                f"The hook {function} could not be invoked ({code}).",
                "ScriptMissing" if code == "ResourceNotFoundException" else "ScriptFailed",
            ) from error
