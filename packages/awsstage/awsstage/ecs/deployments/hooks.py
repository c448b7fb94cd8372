"""Runs lifecycle hooks. A Lambda hook's result is its function's return value, and a pause hook
waits for a call to ContinueServiceDeployment.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/lambda-lifecycle-hooks.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/pause-lifecycle-hooks.html
"""

import json
import secrets
import threading
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

import botocore.exceptions

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.permissions import denial
from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import PAUSE, Hook
from awsstage.ecs.tasks.record import now
from awsstage.ecs.uncertain import Uncertain

SUCCEEDED = "SUCCEEDED"
FAILED = "FAILED"
IN_PROGRESS = "IN_PROGRESS"
TIMED_OUT = "TIMED_OUT"
AWAITING_ACTION = "AWAITING_ACTION"

DEFAULT_CALLBACK_SECONDS = 30.0
"""Simulated seconds until a hook is invoked again after IN_PROGRESS without ``callBackDelay``."""
MIN_CALLBACK_REAL_SECONDS = 0.1
MIN_TIMEOUT_REAL_SECONDS = 240.0
"""Hooks wait for real processes, which don't speed up with the simulated clock."""


class Unanswered(Exception):
    """The hook's function couldn't be invoked, or returned no valid status."""


class Unavailable(Unanswered):
    """The invocation failed because the Lambda service is unavailable."""


@dataclass(eq=False)
class HookRun:
    """One run of a hook, at one lifecycle stage.

    ``details``: the ``hookDetails`` that the function receives, and may add to.
    ``changed``: the deployment's condition, which is notified when there's a result.
    ``limit``: the timeout that's enforced. ``expires`` is the one that the API reports.
    ``why``: the reason for a failure or timeout.
    ``over``: set once the run has a result, or the deployment has stopped waiting for one.
    """

    hook: Hook
    details: dict[str, Any]
    changed: threading.Condition
    limit: LoadAwareTimeout
    expires: datetime
    id: str
    status: str
    why: str = ""
    over: threading.Event = field(default_factory=threading.Event)

    @classmethod
    def begin(
        cls, world: World, hook: Hook, details: dict[str, Any], changed: threading.Condition
    ) -> HookRun:
        """Create a run whose timeout starts now."""
        seconds = max(MIN_TIMEOUT_REAL_SECONDS, world.real(hook.minutes * 60))
        expires = now() + timedelta(minutes=hook.minutes)
        is_pause = hook.kind == PAUSE
        return cls(
            hook,
            details,
            changed,
            LoadAwareTimeout(seconds),
            expires,
            f"ecs-{'pause' if is_pause else 'lambda'}-{secrets.token_urlsafe(32)}",
            AWAITING_ACTION if is_pause else IN_PROGRESS,
        )

    @property
    def fails_deployment(self) -> bool:
        """Whether the hook failed, or timed out with the ROLLBACK action."""
        timeout_rolls_back = self.status == TIMED_OUT and self.hook.on_timeout == "ROLLBACK"
        return timeout_rolls_back or self.status == FAILED

    def settle(self, status: str, why: str = "") -> None:
        """Record the hook's result and wake the deployment, unless the run is already over."""
        with self.changed:
            if not self.over.is_set():
                self.status, self.why = status, why
                self.over.set()
                self.changed.notify_all()

    @property
    def is_open(self) -> bool:
        """Whether the deployment is still waiting for the result."""
        return not self.over.is_set()

    def is_over(self) -> bool:
        """Mark the hook as TIMED_OUT if its time is up, and return whether the run has ended."""
        if self.limit.is_over():
            minutes = f"{self.hook.minutes:.0f} minutes"
            self.settle(TIMED_OUT, f"{self.hook.name} did not complete within {minutes}.")
        return self.over.is_set()

    def describe(self) -> dict[str, Any]:
        """Return this run's entry in ``lifecycleHookDetails``."""
        return {
            "hookId": self.id,
            "targetType": self.hook.kind,
            **({"targetArn": self.hook.function} if self.hook.function else {}),
            "status": self.status,
            "expiresAt": self.expires,
            "timeoutAction": self.hook.on_timeout,
        }


def run_lambda_hook(
    world: World, hook_run: HookRun, event: Mapping[str, Any], uncertain: Uncertain
) -> None:
    """Invoke the hook's function until it succeeds or fails, and record the result in ``hook_run``.
    Each hook runs in its own thread."""
    hook = hook_run.hook
    details = hook_run.details
    execution_id = str(uuid.uuid4())
    while not hook_run.over.is_set() and not world.stopping.is_set():
        payload = {
            "executionId": execution_id,
            **event,
            **({"hookDetails": details} if details else {}),
        }
        try:
            result = _invoke_function(world, hook, payload)
        except Unanswered as error:
            if isinstance(error, Unavailable) and uncertain.asks_lambda_again:
                hook_run.over.wait(
                    max(MIN_CALLBACK_REAL_SECONDS, world.real(DEFAULT_CALLBACK_SECONDS))
                )
                continue
            hook_run.settle(FAILED, str(error))
            return
        status = result["hookStatus"]
        if status != IN_PROGRESS:
            message = f"Lifecycle hook target {hook.function} returned FAILED status."
            hook_run.settle(status, message if status == FAILED else "")
            return
        details |= result.get("hookDetails") or {}
        if not uncertain.keeps_execution_id:
            execution_id = str(uuid.uuid4())
        delay = result.get("callBackDelay")
        hook_run.over.wait(
            max(
                MIN_CALLBACK_REAL_SECONDS,
                world.real(float(DEFAULT_CALLBACK_SECONDS if delay is None else delay)),
            )
        )


def _invoke_function(world: World, hook: Hook, event: Mapping[str, Any]) -> dict[str, Any]:
    """Invoke the function once and return its result. Raises :class:`Unanswered` with ECS's message
    if the invocation fails or the result has no valid ``hookStatus``."""
    if denial_reason := denial(hook.role, "ECS-Lambda-Execution", "lambda:InvokeFunction"):
        raise Unanswered(
            f"ECS was unable to invoke hook target {hook.function} due to {denial_reason}"
        )
    try:
        response = world.client("lambda").invoke(
            FunctionName=hook.function, Payload=json.dumps(event).encode()
        )
    except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError) as error:
        message = f"ECS was unable to invoke hook target {hook.function} due to {error}"
        raise (Unavailable if _is_server_error(error) else Unanswered)(message) from error
    result = json.loads(response["Payload"].read() or "null")
    status = result.get("hookStatus") if isinstance(result, dict) else None
    if "FunctionError" in response or status not in (SUCCEEDED, FAILED, IN_PROGRESS):
        message = (
            f"ECS was unable to parse the response from {hook.function} due to: HookStatus must"
        )
        raise Unanswered(f"{message} not be null")
    return dict(result)


def _is_server_error(error: Exception) -> bool:
    response = getattr(error, "response", {})
    return int(response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)) >= 500
