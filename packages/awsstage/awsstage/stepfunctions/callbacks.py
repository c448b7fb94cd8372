"""Supports states that send a task token to SQS and wait (``sqs:sendMessage.waitForTaskToken``).

They wait in simulated time. A token works once, and only while its state is waiting. After that,
SendTaskSuccess fails with ``TaskTimedOut`` (see its API reference), whereas moto 5.2 succeeds.
"""

import json
import threading
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import Refused
from awsstage.core.world import ACCOUNT, REGION, World


class TaskTimedOut(Refused):
    """The token's state is no longer waiting."""

    code = "TaskTimedOut"


def install(world: World) -> None:
    """Patch moto's interpreter."""
    _patch_sending()
    _patch_waiting(world)


def _patch_sending() -> None:
    """Make SQS Task states send their message directly to moto's SQS backend."""
    from botocore.exceptions import ClientError
    from moto.sqs.exceptions import QueueDoesNotExist
    from moto.sqs.models import sqs_backends
    from moto.stepfunctions.parser.asl.component.state.exec.state_task.service import (
        state_task_service_sqs,
    )

    def _eval_service_task(
        self: Any,
        env: Any,
        resource_runtime_part: Any,
        normalised_parameters: dict[str, Any],
        state_credentials: Any,
    ) -> None:
        queue = normalised_parameters["QueueUrl"].rpartition("/")[2]
        body = normalised_parameters["MessageBody"]
        text = body if isinstance(body, str) else json.dumps(body)
        try:
            message = sqs_backends[ACCOUNT][REGION].send_message(queue, text)
        except QueueDoesNotExist as error:
            details = {"Code": "QueueDoesNotExist", "Message": f"There is no queue {queue}."}
            raise ClientError({"Error": details}, "SendMessage") from error
        env.stack.append({"MessageId": message.id})

    parameters = "self env resource_runtime_part normalised_parameters state_credentials"
    task = state_task_service_sqs.StateTaskServiceSqs
    patch_moto(task, "_eval_service_task", _eval_service_task, parameters)


def _patch_waiting(world: World) -> None:
    """Make the wait use simulated time, and reject the token once the wait has ended."""
    from moto.stepfunctions.parser.asl.eval.callback.callback import CallbackEndpoint

    token_lock = threading.Lock()

    def wait(self: Any, timeout: float | None = None) -> Any:
        original_wait(self, None if timeout is None else world.real(timeout))
        with token_lock:
            self.interrupt_all()  # sets _notify_event, which invalidates the token
            return self.get_outcome()

    def notify(self: Any, outcome: Any) -> None:
        with token_lock:
            if self._notify_event.is_set():
                raise TaskTimedOut("Provided task does not exist anymore")
            original_notify(self, outcome)

    original_wait = patch_moto(CallbackEndpoint, "wait", wait, "self timeout")
    original_notify = patch_moto(CallbackEndpoint, "notify", notify, "self outcome")
