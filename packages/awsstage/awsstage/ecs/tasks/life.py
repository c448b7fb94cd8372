"""The life of one task, in a thread of its own: from PROVISIONING to STOPPED."""

from __future__ import annotations

import shutil
import subprocess
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.limits import Limit
from awsstage.core.world import World
from awsstage.ecr import images
from awsstage.ecs.tasks import environment, health, processes, targets
from awsstage.ecs.tasks.container import CannotRun, Container, volumes_of
from awsstage.ecs.tasks.record import (
    CONTAINER_EXITED,
    FAILED_TO_START,
    HEALTHY,
    RUNNING,
    SPOT_INTERRUPTION,
    STOPPED,
    UNHEALTHY,
    TaskRecord,
    now,
)
from awsstage.ecs.tasks.secrets import CannotResolve
from awsstage.ecs.tasks.sidecars import Sidecar

PROVISIONING_SECONDS = 5.0
PULLING_SECONDS = 5.0
"""AWS's seconds; on Fargate it is often more."""
PROVED_SECONDS = 60.0
"""A task without a health check has started well when it has run for so long."""
NOTICE = 0.03
"""Real seconds within which the end of a process is noticed."""
STOP_TIMEOUT = 30
MOST_STOP_TIMEOUT = 120
"""Fargate's default, and its limit (developer guide, container timeouts)."""
_OF_A_START = (images.CannotPull, CannotResolve, health.CannotCheck, CannotRun)


class _CannotStart(Exception):
    """The task ends before its container ran; the message is the stopped reason."""


class TaskLife:
    """Runs ``task`` until it is STOPPED.

    ``balancers``: the task set's ``loadBalancers``. ``instances``: the file that tells a task of
    the others. ``changed(task)`` is called after each change, from the task's threads.
    """

    def __init__(
        self,
        world: World,
        host: environment.Host,
        task: TaskRecord,
        balancers: list[Mapping[str, Any]],
        instances: Path,
        changed: Callable[[TaskRecord], None],
    ) -> None:
        self.task = task
        self._world = world
        self._host = host
        self._balancers = balancers
        self._instances = instances
        self._changed = changed
        self._folder = world.directory / "tasks"
        self._disk = self._folder / task.id
        self._process: subprocess.Popen[bytes] | None = None
        self._bridge: subprocess.Popen[bytes] | None = None
        self._container: Container | None = None
        self._sidecars: list[Sidecar] = []
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"task-{task.number}", daemon=True)

    def start(self) -> None:
        """Begin."""
        self._thread.start()

    def join(self, seconds: float) -> None:
        """Wait for the end."""
        self._thread.join(seconds)

    @property
    def log(self) -> Path:
        """Where the container's output goes."""
        name = self.task.service or self.task.task_definition["family"]
        return self._folder / f"{self.task.number:03d}-{name}.log"

    def _run(self) -> None:
        try:
            self._begin()
            self._await_end()
            if self._process is not None and self._process.poll() is None:
                self._changed(self.task)  # it must stop, and still runs
                self._stop()
        except _CannotStart as error:
            self.task.end(str(error), FAILED_TO_START)
        except Exception as error:  # noqa: BLE001 # a broken engine must not leave a silent task
            said = (
                f"task {self.task.id}: internal error in the simulator: {type(error).__name__}: "
                f"{error}"
            )
            self._world.events.say("error", said, task=self.task.arn)
            self.task.end(said, FAILED_TO_START)
        finally:
            self._end()

    def _begin(self) -> None:
        task, world = self.task, self._world
        self._changed(task)
        provisioning = max(world.real(PROVISIONING_SECONDS), self._host.least_start_seconds)
        if task.stopping.wait(provisioning):
            return
        self._to("PENDING")
        task.times["pullStartedAt"] = now()
        image, variables, check = self._prepare()
        task.times["pullStoppedAt"] = now()
        task.image_digest = image.digest
        if task.stopping.wait(world.real(PULLING_SECONDS)):
            return
        if task.bridged:
            self._start_bridge()
        self._container = Container(world, self._host.reaper, variables, self._disk, self.log)
        self._process = self._start(self._container, image)
        task.pid = self._process.pid
        self._start_sidecars()
        task.times["startedAt"] = now()
        self._to(RUNNING)
        targets.register(world, self._balancers, task.address)
        if check is not None:
            threading.Thread(
                target=health.watch,
                args=(check, self._over.wait, self._report, self._check),
                name=f"health-{task.number}",
                daemon=True,
            ).start()

    def _start_sidecars(self) -> None:
        task = self.task
        for definition in task.task_definition["containerDefinitions"][1:]:
            try:
                one = Sidecar(self._world, self._host, task, definition, self._disk, self.log)
            except _OF_A_START as error:
                raise _CannotStart(f"CannotStartContainerError: {error}") from error
            self._sidecars.append(one)
            one.watch(self._over, lambda: self._changed(task))

    def _start_bridge(self) -> None:
        task = self.task
        pairs = (f"{port}:{own}" for own, port in task.ports.items())
        self._bridge = self._world.processes.python(
            "awsstage.ecs.tasks.bridge",
            *(task.address, task.bridged, *pairs),
            log=self.log.with_suffix(".bridge"),
            stdout=subprocess.PIPE,
        )
        assert self._bridge.stdout is not None
        with self._bridge.stdout as ready:
            if not ready.readline():
                raise _CannotStart("CannotStartContainerError: a port of the instance is in use")

    def _start(self, container: Container, image: images.Image) -> subprocess.Popen[bytes]:
        definition = self.task.container
        arguments = definition.get("command", [])
        # In a service, a module also stands in for the container's own entry point.
        can_override = image.has_shell or not self.task.service
        if not (image.entrypoint or (can_override and definition.get("entryPoint"))):
            return container.start_module(image.module, arguments)
        entrypoint = definition.get("entryPoint") or image.entrypoint
        try:
            volumes = volumes_of(self._world, self.task)
            return container.start_program([*entrypoint, *arguments], self._host.cloud_map, volumes)
        except CannotRun as error:
            self.task.container_reason = f"CannotStartContainerError: {error}"
            raise _CannotStart(self.task.container_reason) from error

    def _check(self, check: health.HealthCheck) -> bool:
        """Run the health check once, as :func:`health.watch` asks."""
        if not check.command:
            return health.ask(check.url, check.timeout)
        assert self._container is not None
        task = self.task
        ports = [mapping["containerPort"] for mapping in task.container.get("portMappings", [])]
        started = task.proved or health.listens(task.own_address, ports)
        try:
            healthy = self._container.check(check.command, check.timeout)
        except CannotRun as error:
            task.container_reason = f"health check: {error}"
            return False
        if not healthy and not started:
            raise ConnectionRefusedError
        return healthy

    def _prepare(
        self,
    ) -> tuple[images.Image, dict[str, str], health.HealthCheck | None]:
        world, task = self._world, self.task
        self._disk.mkdir(parents=True)
        try:
            image = task.pull(world, task.container)
            variables = environment.environment(
                world, self._host, task, image, self._disk, self._instances
            )
            check = task.container.get("healthCheck")
            return (
                image,
                variables,
                health.health_check(world, check, task.own_address) if check else None,
            )
        except images.CannotPull as error:
            raise _CannotStart(f"CannotPullContainerError: {error}") from error
        except CannotResolve as error:
            raise _CannotStart(
                f"ResourceInitializationError: unable to pull secrets or registry auth: {error}"
            ) from error
        except health.CannotCheck as error:
            raise _CannotStart(str(error)) from error

    def _await_end(self) -> None:
        process, task = self._process, self.task
        if process is None:
            return
        proving = None if task.container.get("healthCheck") else PROVED_SECONDS
        while process.poll() is None and not task.stopping.wait(NOTICE):
            if any(one.ends_task for one in self._sidecars):
                task.end("Essential container in task exited", CONTAINER_EXITED)
            if proving is not None and not task.proved:
                task.proved = (now() - task.times["startedAt"]).total_seconds() >= max(
                    1.0, self._world.real(proving)
                )
        if process.poll() is not None:
            task.pid = None
            task.exit_code = processes.exit_code(process.returncode)
            task.end("Essential container in task exited", CONTAINER_EXITED)

    def _stop(self) -> None:
        """ECS's order: out of the target group, drained, SIGTERM, SIGKILL. An interrupted Spot task
        gets its SIGTERM with the notice, so nothing is drained."""
        assert self._process is not None
        world, task = self._world, self.task
        if not world.stopping.is_set():
            self._to("DEACTIVATING")
            targets.deregister(world, self._balancers, task.address)
            if task.stop_code != SPOT_INTERRUPTION:
                world.stopping.wait(targets.draining_seconds(world, self._balancers))
            self._to("STOPPING")
        timeout = min(MOST_STOP_TIMEOUT, task.container.get("stopTimeout", STOP_TIMEOUT))
        grace = 0.0 if world.stopping.is_set() else world.real(timeout)  # nobody waits for the end
        limit = Limit(max(processes.LEAST_STOP_TIMEOUT, grace))
        processes.terminate(self._process, limit.is_over)
        task.exit_code = processes.exit_code(self._process.returncode)

    def _end(self) -> None:
        task, world = self.task, self._world
        self._over.set()
        task.pid = None
        task.times["executionStoppedAt"] = now()
        if self._container is not None:
            self._container.end()
        for one in self._sidecars:
            one.end()
        if self._bridge is not None:
            self._bridge.kill()
            self._bridge.wait()
        self._to("DEPROVISIONING")
        if self._process is not None and not world.stopping.is_set():
            targets.deregister(world, self._balancers, task.address)
            deliver_logs(world, task, self.log)
        shutil.rmtree(self._disk, ignore_errors=True)
        task.times["stoppedAt"] = now()
        self._to(STOPPED)

    def _report(self, healthy: bool) -> None:
        self.task.health = HEALTHY if healthy else UNHEALTHY
        self.task.proved = self.task.proved or healthy
        self._changed(self.task)

    def _to(self, status: str) -> None:
        self.task.last_status = status
        self._changed(self.task)


# The log driver `awslogs`: what a container wrote, in CloudWatch Logs.
#
# On Fargate the lines come while the container runs; here they come when it has ended.
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/using_awslogs.html


MOST_LINES = 200
"""The last ones: a stage's tasks write more than anybody reads."""


def deliver_logs(world: World, task: TaskRecord, output: Path) -> None:
    """Send what the container of ``task`` wrote, if its definition says so."""
    configured: dict[str, Any] = task.container.get("logConfiguration") or {}
    if configured.get("logDriver") != "awslogs" or not output.exists():
        return
    options = configured["options"]
    names = {
        "logGroupName": options["awslogs-group"],
        "logStreamName": f"{options['awslogs-stream-prefix']}/{task.container['name']}/{task.id}",
    }
    at = int(now().timestamp() * 1000)
    lines = output.read_text(encoding="utf-8", errors="replace").splitlines()[-MOST_LINES:]
    events = [{"timestamp": at, "message": line} for line in lines if line]
    logs = world.client("logs")
    try:
        logs.create_log_stream(**names)
        if events:
            logs.put_log_events(**names, logEvents=events)
    except ClientError as error:
        said = f"task {task.id}: failed to deliver logs: {error}"
        world.events.say("error", said, task=task.arn)
