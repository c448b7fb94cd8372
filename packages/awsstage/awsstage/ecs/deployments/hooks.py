"""Lifecycle hooks: functions that are asked at a stage and answer by what they return, and pauses
that last until somebody calls ContinueServiceDeployment.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/lambda-lifecycle-hooks.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/pause-lifecycle-hooks.html
"""

from __future__ import annotations

import json
import secrets
import threading
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

import botocore.exceptions

from awsstage.core.limits import Limit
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

DELAY = 30.0
"""AWS's seconds until a hook that returned IN_PROGRESS is asked again, unless it says when."""
LEAST_DELAY = 0.1
LEAST_TIMEOUT = 240.0
"""Real seconds, at any speed: what a hook waits for takes its real time."""


class Unanswered(Exception):
    """The function could not be asked, or gave no answer."""


class Unavailable(Unanswered):
    """It is Lambda itself that fails."""


@dataclass(eq=False)
class Asked:
    """One hook at one stage. ``details``: what its function is given along, and may add to.
    ``changed``: of its deployment. ``why``: it failed."""

    hook: Hook
    details: dict[str, Any]
    changed: threading.Condition
    limit: Limit
    expires: datetime
    id: str
    status: str
    why: str = ""
    over: threading.Event = field(default_factory=threading.Event)

    @classmethod
    def now(
        cls, world: World, hook: Hook, details: dict[str, Any], changed: threading.Condition
    ) -> Asked:
        """Its time begins."""
        seconds = max(LEAST_TIMEOUT, world.real(hook.minutes * 60))
        expires = now() + timedelta(minutes=hook.minutes)
        pauses = hook.kind == PAUSE
        return cls(
            hook,
            details,
            changed,
            Limit(seconds),
            expires,
            f"ecs-{'pause' if pauses else 'lambda'}-{secrets.token_urlsafe(32)}",
            AWAITING_ACTION if pauses else IN_PROGRESS,
        )

    @property
    def refuses(self) -> bool:
        """The deployment must not go on."""
        late = self.status == TIMED_OUT and self.hook.on_timeout == "ROLLBACK"
        return late or self.status == FAILED

    def settle(self, status: str, why: str = "") -> None:
        """The first answer counts."""
        with self.changed:
            if not self.over.is_set():
                self.status, self.why = status, why
                self.over.set()
                self.changed.notify_all()

    @property
    def is_open(self) -> bool:
        """Nobody has answered yet."""
        return not self.over.is_set()

    def is_over(self) -> bool:
        """Answered, or out of time."""
        if self.limit.is_over():
            minutes = f"{self.hook.minutes:.0f} minutes"
            self.settle(TIMED_OUT, f"{self.hook.name} did not complete within {minutes}.")
        return self.over.is_set()

    def describe(self) -> dict[str, Any]:
        """As ``lifecycleHookDetails`` lists it."""
        return {
            "hookId": self.id,
            "targetType": self.hook.kind,
            **({"targetArn": self.hook.function} if self.hook.function else {}),
            "status": self.status,
            "expiresAt": self.expires,
            "timeoutAction": self.hook.on_timeout,
        }


def ask(world: World, asked: Asked, event: Mapping[str, Any], uncertain: Uncertain) -> None:
    """Ask its function until it passes or fails; in a thread of its own."""
    hook, details, execution = asked.hook, asked.details, str(uuid.uuid4())
    while not asked.over.is_set() and not world.stopping.is_set():
        told = {"executionId": execution, **event, **({"hookDetails": details} if details else {})}
        try:
            answer = _answer(world, hook, told)
        except Unanswered as why:
            if isinstance(why, Unavailable) and uncertain.asks_lambda_again:
                asked.over.wait(max(LEAST_DELAY, world.real(DELAY)))
                continue
            asked.settle(FAILED, str(why))
            return
        status = answer["hookStatus"]
        if status != IN_PROGRESS:
            said = f"Lifecycle hook target {hook.function} returned FAILED status."
            asked.settle(status, said if status == FAILED else "")
            return
        details |= answer.get("hookDetails") or {}
        if not uncertain.keeps_execution_id:
            execution = str(uuid.uuid4())
        delay = answer.get("callBackDelay")
        asked.over.wait(max(LEAST_DELAY, world.real(float(DELAY if delay is None else delay))))


def _answer(world: World, hook: Hook, event: Mapping[str, Any]) -> dict[str, Any]:
    """What the function returns. Raises :class:`Unanswered`, as ECS says it."""
    if why := denial(hook.role, "ECS-Lambda-Execution", "lambda:InvokeFunction"):
        raise Unanswered(f"ECS was unable to invoke hook target {hook.function} due to {why}")
    try:
        invoked = world.client("lambda").invoke(
            FunctionName=hook.function, Payload=json.dumps(event).encode()
        )
    except (botocore.exceptions.ClientError, botocore.exceptions.BotoCoreError) as error:
        said = f"ECS was unable to invoke hook target {hook.function} due to {error}"
        raise (Unavailable if _is_lambdas(error) else Unanswered)(said) from error
    answer = json.loads(invoked["Payload"].read() or "null")
    status = answer.get("hookStatus") if isinstance(answer, dict) else None
    if "FunctionError" in invoked or status not in (SUCCEEDED, FAILED, IN_PROGRESS):
        said = f"ECS was unable to parse the response from {hook.function} due to: HookStatus must"
        raise Unanswered(f"{said} not be null")
    return dict(answer)


def _is_lambdas(error: Exception) -> bool:
    """Its fault: status 500 and above."""
    response = getattr(error, "response", {})
    return int(response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)) >= 500
