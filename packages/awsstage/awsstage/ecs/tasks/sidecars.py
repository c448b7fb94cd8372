"""The containers of a task after the first. Each runs a program, and may have a health check.

They start with the first one and are killed after it. ``dependsOn``, their volumes and their ports
are not modelled. Their health does not count for the task's, as for one that is not essential.
In their commands, ``localhost`` in a URL means the task's own address.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from awsstage.core.world import World
from awsstage.ecs.tasks import environment, health
from awsstage.ecs.tasks.container import CannotRun, Container
from awsstage.ecs.tasks.record import HEALTHY, RUNNING, STOPPED, UNHEALTHY, UNKNOWN, TaskRecord


class Sidecar:
    """Starts the container ``definition``. Raises what pulling, resolving and running raise."""

    def __init__(
        self,
        world: World,
        host: environment.Host,
        task: TaskRecord,
        definition: Mapping[str, Any],
        disk: Path,
        log: Path,
    ) -> None:
        self._definition, self._health = definition, UNKNOWN
        image = task.pull(world, definition)
        self._digest = image.digest
        variables = environment.environment(world, host, task, image, disk, disk, definition)
        check = definition.get("healthCheck")
        self._check = health.health_check(world, check, task.own_address) if check else None
        log = log.with_suffix(f".{definition['name']}.log")
        self._container = Container(world, host.reaper, variables, disk, log)
        program = definition.get("entryPoint") or image.entrypoint
        if not program:
            raise CannotRun(f"the sidecar {definition['name']} needs an entryPoint")
        command = [*program, *definition.get("command", [])]
        command = health.at_own_address(command, task.own_address)
        self._process = self._container.start_program(command, host.cloud_map, {})
        task.sidecars.append(self.describe)

    def watch(self, over: threading.Event, changed: Callable[[], None]) -> None:
        """Run its health check until the task is ``over``. It may recover: nothing replaces it."""

        def report(healthy: bool) -> None:
            self._health = HEALTHY if healthy else UNHEALTHY
            changed()

        def run(check: health.HealthCheck) -> bool:
            if check.command:
                return self._container.check(check.command, check.timeout)
            return health.ask(check.url, check.timeout)

        def follow() -> None:
            while self._check and not over.is_set():
                health.watch(self._check, over.wait, report, run)

        threading.Thread(target=follow, name="health-sidecar", daemon=True).start()

    @property
    def ends_task(self) -> bool:
        """Whether it has exited, and is essential."""
        return self._definition.get("essential", True) and self._process.poll() is not None

    def end(self) -> None:
        """Kill it."""
        self._container.end()
        self._process.wait()

    def describe(self) -> dict[str, Any]:
        """As DescribeTasks lists it."""
        return {
            "name": self._definition["name"],
            "image": self._definition["image"],
            "imageDigest": self._digest,
            "lastStatus": RUNNING if self._process.poll() is None else STOPPED,
            "healthStatus": self._health,
        }
