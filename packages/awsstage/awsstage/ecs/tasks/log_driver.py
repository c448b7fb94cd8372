"""The ``awslogs`` log driver, which sends a container's output to CloudWatch Logs.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/using_awslogs.html
"""

import contextlib
import time
from pathlib import Path

from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.ecs.tasks.record import TaskRecord, now

FLUSH_REAL_SECONDS = 5.0
"""The driver's default interval. It isn't sped up, because each delivery costs CPU time."""
MAX_LINES = 200
"""Only the last lines of each batch are delivered, because tasks write more than anybody reads."""


class LogDriver:
    """Delivers the file ``output``, if the task's container uses the driver."""

    def __init__(self, world: World, task: TaskRecord, output: Path) -> None:
        self._world, self._task, self._output = world, task, output
        self._delivered_bytes = 0
        self._flushed_at = time.monotonic()

    def flush_if_due(self) -> None:
        """Deliver a running container's complete lines. After a failure, they're sent again."""
        if time.monotonic() - self._flushed_at >= FLUSH_REAL_SECONDS:
            self._flushed_at = time.monotonic()
            new_output = self._read_new_output()
            if complete := new_output[: new_output.rfind(b"\n") + 1]:
                with contextlib.suppress(ClientError):
                    self._deliver(complete)

    def close(self) -> None:
        """Deliver the rest, after the container has exited."""
        try:
            self._deliver(self._read_new_output())
        except ClientError as error:
            message = f"task {self._task.id}: failed to deliver logs: {error}"
            self._world.events.say("error", message, task=self._task.arn)

    def _read_new_output(self) -> bytes:
        with contextlib.suppress(FileNotFoundError), self._output.open("rb") as file:
            file.seek(self._delivered_bytes)
            return file.read()
        return b""

    def _deliver(self, output: bytes) -> None:
        container = self._task.container
        configuration = container.get("logConfiguration") or {}
        if configuration.get("logDriver") == "awslogs":
            options, logs = configuration["options"], self._world.client("logs")
            name = f"{options['awslogs-stream-prefix']}/{container['name']}/{self._task.id}"
            stream = {"logGroupName": options["awslogs-group"], "logStreamName": name}
            if not self._delivered_bytes:
                with contextlib.suppress(logs.exceptions.ResourceAlreadyExistsException):
                    logs.create_log_stream(**stream)
            timestamp = int(now().timestamp() * 1000)
            lines = output.decode(errors="replace").splitlines()[-MAX_LINES:]
            if events := [{"timestamp": timestamp, "message": line} for line in lines if line]:
                logs.put_log_events(**stream, logEvents=events)
        self._delivered_bytes += len(output)
