"""Runs a task's sidecars, which are all its containers except the first.

They start with the main container and are killed after it. Their ``dependsOn``, volumes and ports
aren't simulated. Their health never affects the task's, as if they weren't essential. In their
commands, ``localhost`` in a URL means the task's own address.
"""

import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks import environment, health
from awsstage.ecs.tasks.container import CannotRun, Container
from awsstage.ecs.tasks.record import HEALTHY, RUNNING, STOPPED, UNHEALTHY, UNKNOWN, TaskRecord


class Sidecar:
    """A running sidecar. The constructor starts it, and raises if the image, secrets, health check
    or program can't be used."""

    def __init__(
        self,
        world: World,
        host: environment.Host,
        task: TaskRecord,
        definition: Mapping[str, Any],
        disk: Path,
        log: Path,
    ) -> None:
        self._definition = definition
        self._health = UNKNOWN
        image = task.pull(world, definition)
        self._digest = image.digest
        variables = environment.environment(world, host, task, image, disk, disk, definition)
        check = definition.get("healthCheck")
        self._check = health.parse_health_check(world, check, task.own_address) if check else None
        log = log.with_suffix(f".{definition['name']}.log")
        self._container = Container(world, host.reaper, variables, disk, log)
        program = definition.get("entryPoint") or image.entrypoint
        if not program:
            raise CannotRun(f"the sidecar {definition['name']} needs an entryPoint")
        command = [*program, *definition.get("command", [])]
        command = health.replace_localhost(command, task.own_address)
        self._process = self._container.start_program(command, host.cloud_map, {})
        task.sidecars.append(self.describe)

    def watch(self, task_ended: threading.Event, on_change: Callable[[], None]) -> None:
        """Run the health check in a thread until the task ends. Nothing replaces an unhealthy
        sidecar, so the checks continue and it may recover."""

        def report(healthy: bool) -> None:
            self._health = HEALTHY if healthy else UNHEALTHY
            on_change()

        def run(check: health.HealthCheck) -> bool:
            if check.command:
                return self._container.check(check.command, check.timeout)
            return health.probe_url(check.url, check.timeout)

        def keep_watching() -> None:
            while self._check and not task_ended.is_set():
                health.watch(self._check, task_ended.wait, report, run)

        threading.Thread(target=keep_watching, name="health-sidecar", daemon=True).start()

    @property
    def ends_task(self) -> bool:
        """Whether the sidecar is essential and has exited, which stops the task."""
        return self._definition.get("essential", True) and self._process.poll() is not None

    def end(self) -> None:
        """Kill the sidecar, and wait for it to exit."""
        self._container.end()
        self._process.wait()

    def describe(self) -> dict[str, Any]:
        """Return the sidecar's entry in a task's ``containers``."""
        return {
            "name": self._definition["name"],
            "image": self._definition["image"],
            "imageDigest": self._digest,
            "lastStatus": RUNNING if self._process.poll() is None else STOPPED,
            "healthStatus": self._health,
        }
