"""States that send a task token to a queue and wait for it (``sqs:sendMessage.waitForTaskToken``).

They wait in AWS's time. A token works once, and only while its state waits; after that
SendTaskSuccess says ``TaskTimedOut`` (its API reference), where moto 5.2 succeeds.
"""

from __future__ import annotations

import json
import threading
from typing import Any

from awsstage.core.loud import Refused
from awsstage.core.patching import replace
from awsstage.core.world import ACCOUNT, REGION, World


class TaskTimedOut(Refused):
    """Nobody waits for the token any more."""

    code = "TaskTimedOut"


def install(world: World) -> None:
    """Patch moto's interpreter."""
    _patch_sending()
    _patch_waiting(world)


def _patch_sending() -> None:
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
            sent = sqs_backends[ACCOUNT][REGION].send_message(queue, text)
        except QueueDoesNotExist as error:
            said = {"Code": "QueueDoesNotExist", "Message": f"There is no queue {queue}."}
            raise ClientError({"Error": said}, "SendMessage") from error
        env.stack.append({"MessageId": sent.id})

    names = "self env resource_runtime_part normalised_parameters state_credentials"
    task = state_task_service_sqs.StateTaskServiceSqs
    replace(task, "_eval_service_task", _eval_service_task, names)


def _patch_waiting(world: World) -> None:
    from moto.stepfunctions.parser.asl.eval.callback.callback import CallbackEndpoint

    closing = threading.Lock()

    def wait(self: Any, timeout: float | None = None) -> Any:
        block(self, None if timeout is None else world.real(timeout))
        with closing:
            self.interrupt_all()
            return self.get_outcome()

    def notify(self: Any, outcome: Any) -> None:
        with closing:
            if self._notify_event.is_set():
                raise TaskTimedOut("Provided task does not exist anymore")
            tell(self, outcome)

    block = replace(CallbackEndpoint, "wait", wait, "self timeout")
    tell = replace(CallbackEndpoint, "notify", notify, "self outcome")
