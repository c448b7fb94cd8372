"""Takes one task from PROVISIONING to STOPPED, in its own thread."""

import contextlib
import shutil
import subprocess
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World
from awsstage.ecr import images
from awsstage.ecs.tasks import environment, health, localhost, processes, targets
from awsstage.ecs.tasks.container import CannotRun, Container, prepare_volumes
from awsstage.ecs.tasks.log_driver import LogDriver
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
"""Both durations are simulated time. Fargate often takes longer."""
PROVED_SECONDS = 60.0
"""Simulated seconds after which a task without a health check has started successfully."""
EXIT_POLL_REAL_SECONDS = 0.03
DEFAULT_STOP_SECONDS = 30
MAX_STOP_SECONDS = 120
"""Fargate's default and maximum ``stopTimeout`` (developer guide, container timeouts)."""
_START_ERRORS = (images.CannotPull, CannotResolve, health.CannotCheck, CannotRun)


class _CannotStart(Exception):
    """The task failed to start. The message becomes its ``stoppedReason``."""


class TaskLife:
    """Runs ``task`` until it is STOPPED.

    ``balancers``: the task set's ``loadBalancers``. ``instances``: the file that lists the
    service's tasks. ``changed(task)`` is called after each change, from the task's threads.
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
        self._on_change = changed
        self._folder = world.directory / "tasks"
        self._disk = self._folder / task.id
        self._process: subprocess.Popen[bytes] | None = None
        self._bridge: subprocess.Popen[bytes] | None = None
        self._container: Container | None = None
        self._sidecars: list[Sidecar] = []
        self._log_driver = LogDriver(world, task, self.log)
        self._finished = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"task-{task.number}", daemon=True)

    def start(self) -> None:
        """Start the task's thread."""
        self._thread.start()

    def join(self, seconds: float) -> None:
        """Wait up to this many real seconds for the task to stop."""
        self._thread.join(seconds)

    @property
    def log(self) -> Path:
        """The file that receives the container's output."""
        name = self.task.service or self.task.task_definition["family"]
        return self._folder / f"{self.task.number:03d}-{name}.log"

    def _run(self) -> None:
        """Launch the task, wait until it exits or is told to stop, and clean up."""
        try:
            self._launch()
            self._await_end()
            if self._process is not None and self._process.poll() is None:
                self._on_change(self.task)  # its desired status is now STOPPED
                self._stop()
        except _CannotStart as error:
            self.task.end(str(error), FAILED_TO_START)
        except Exception as error:  # noqa: BLE001 # a simulator bug must stop the task visibly
            message = (
                f"task {self.task.id}: internal error in the simulator: {type(error).__name__}: "
                f"{error}"
            )
            self._world.events.say("error", message, task=self.task.arn)
            self.task.end(message, FAILED_TO_START)
        finally:
            self._clean_up()

    def _launch(self) -> None:
        """Take the task to RUNNING, register it with its target groups, and start its health check.
        Return early if the task is told to stop before its container starts."""
        task, world = self.task, self._world
        self._on_change(task)
        provisioning = max(world.real(PROVISIONING_SECONDS), self._host.least_start_seconds)
        if task.stopping.wait(provisioning):
            return
        self._set_status("PENDING")
        task.times["pullStartedAt"] = now()
        image, variables, check = self._prepare()
        task.times["pullStoppedAt"] = now()
        task.image_digest = image.digest
        if task.stopping.wait(world.real(PULLING_SECONDS)):
            return
        if task.bridged:
            self._start_bridge()
        self._container = Container(world, self._host.reaper, variables, self._disk, self.log)
        self._process = self._start_main_process(self._container, image)
        task.pid = self._process.pid
        self._start_sidecars()
        task.times["startedAt"] = now()
        self._set_status(RUNNING)
        targets.register(world, self._balancers, task.address)
        if check is not None:
            threading.Thread(
                target=health.watch,
                args=(check, self._finished.wait, self._set_health, self._run_health_check),
                name=f"health-{task.number}",
                daemon=True,
            ).start()

    def _start_sidecars(self) -> None:
        task = self.task
        for definition in task.task_definition["containerDefinitions"][1:]:
            try:
                sidecar = Sidecar(self._world, self._host, task, definition, self._disk, self.log)
            except _START_ERRORS as error:
                raise _CannotStart(f"CannotStartContainerError: {error}") from error
            self._sidecars.append(sidecar)
            sidecar.watch(self._finished, lambda: self._on_change(task))

    def _start_bridge(self) -> None:
        """Start the process that forwards host ports to the container, and wait until it
        listens."""
        task = self.task
        pairs = (
            f"{host_port}:{container_port}" for container_port, host_port in task.ports.items()
        )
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

    def _start_main_process(
        self, container: Container, image: images.Image
    ) -> subprocess.Popen[bytes]:
        """Start the entry point or, if none applies, the Python module that the image stands
        for."""
        definition = self.task.container
        arguments = definition.get("command", [])
        # In a service, a module also stands in for the container's own entry point.
        can_override = image.has_shell or not self.task.service
        if not (image.entrypoint or (can_override and definition.get("entryPoint"))):
            return container.start_module(image.module, arguments)
        entrypoint = definition.get("entryPoint") or image.entrypoint
        try:
            volumes = prepare_volumes(self._world, self.task)
            return container.start_program([*entrypoint, *arguments], self._host.cloud_map, volumes)
        except CannotRun as error:
            self.task.container_reason = f"CannotStartContainerError: {error}"
            raise _CannotStart(self.task.container_reason) from error

    def _run_health_check(self, check: health.HealthCheck) -> bool:
        """Run the health check once. If it fails before the process has begun to listen, raise
        ``ConnectionRefusedError``, so that :func:`health.watch` allows more time."""
        assert self._container is not None
        task = self.task
        if self._host.checks_localhost:
            wanted = localhost.list_localhost_ports(task.container["healthCheck"]["command"])
            if wanted - localhost.list_ports_on_localhost(self._container.list_processes()):
                raise ConnectionRefusedError
        if not check.command:
            return health.probe_url(check.url, check.timeout)
        ports = [mapping["containerPort"] for mapping in task.container.get("portMappings", [])]
        started = task.proved or health.is_listening(task.own_address, ports)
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
        """Create the task's disk, and return its image, environment variables and health check."""
        world, task = self._world, self.task
        self._disk.mkdir(parents=True)
        try:
            _check_log_groups(world, task)
            image = task.pull(world, task.container)
            variables = environment.environment(
                world, self._host, task, image, self._disk, self._instances
            )
            check = task.container.get("healthCheck")
            if not check:
                return image, variables, None
            parsed = health.parse_health_check(world, check, task.own_address, image.simulates_curl)
            return image, variables, parsed
        except images.CannotPull as error:
            raise _CannotStart(f"CannotPullContainerError: {error}") from error
        except CannotResolve as error:
            raise _CannotStart(
                f"ResourceInitializationError: unable to pull secrets or registry auth: {error}"
            ) from error
        except health.CannotCheck as error:
            raise _CannotStart(str(error)) from error

    def _await_end(self) -> None:
        """Wait until an essential container exits or the task is told to stop. Meanwhile, mark a
        task without a health check as successfully started (``proved``) once it has run for a
        while."""
        process, task = self._process, self.task
        if process is None:
            return
        seconds_to_prove = None if task.container.get("healthCheck") else PROVED_SECONDS
        while process.poll() is None and not task.stopping.wait(EXIT_POLL_REAL_SECONDS):
            self._log_driver.flush_if_due()
            if any(sidecar.ends_task for sidecar in self._sidecars):
                task.end("Essential container in task exited", CONTAINER_EXITED)
            if seconds_to_prove is not None and not task.proved:
                uptime = (now() - task.times["startedAt"]).total_seconds()
                task.proved = uptime >= max(1.0, self._world.real(seconds_to_prove))
        if process.poll() is not None:
            task.pid = None
            task.exit_code = processes.to_container_exit_code(process.returncode)
            task.end("Essential container in task exited", CONTAINER_EXITED)

    def _stop(self) -> None:
        """Stop the task in ECS's order: deregister, drain, SIGTERM, SIGKILL. An interrupted Spot
        task gets SIGTERM together with the interruption notice, so it isn't drained."""
        assert self._process is not None
        world, task = self._world, self.task
        if not world.stopping.is_set():
            self._set_status("DEACTIVATING")
            targets.deregister(world, self._balancers, task.address)
            if task.stop_code != SPOT_INTERRUPTION:
                world.stopping.wait(targets.fetch_draining_seconds(world, self._balancers))
            self._set_status("STOPPING")
        timeout = min(MAX_STOP_SECONDS, task.container.get("stopTimeout", DEFAULT_STOP_SECONDS))
        grace = 0.0 if world.stopping.is_set() else world.real(timeout)  # for a quick shutdown
        limit = LoadAwareTimeout(max(processes.MIN_STOP_REAL_SECONDS, grace))
        processes.terminate(self._process, limit.is_over)
        task.exit_code = processes.to_container_exit_code(self._process.returncode)

    def _clean_up(self) -> None:
        """Kill leftover processes, deliver the logs, delete the disk, and mark the task STOPPED."""
        task, world = self.task, self._world
        self._finished.set()
        task.pid = None
        task.times["executionStoppedAt"] = now()
        if self._container is not None:
            self._container.end()
        for sidecar in self._sidecars:
            sidecar.end()
        if self._bridge is not None:
            self._bridge.kill()
            self._bridge.wait()
        self._set_status("DEPROVISIONING")
        if self._process is not None and not world.stopping.is_set():
            targets.deregister(world, self._balancers, task.address)
            self._log_driver.close()
        shutil.rmtree(self._disk, ignore_errors=True)
        task.times["stoppedAt"] = now()
        self._set_status(STOPPED)

    def _set_health(self, healthy: bool) -> None:
        self.task.health = HEALTHY if healthy else UNHEALTHY
        self.task.proved = self.task.proved or healthy
        self._on_change(self.task)

    def _set_status(self, status: str) -> None:
        self.task.last_status = status
        self._on_change(self.task)


def _check_log_groups(world: World, task: TaskRecord) -> None:
    """Raise ``_CannotStart`` if a log group is missing, unless the driver creates it."""
    logs = world.client("logs")
    for container in task.task_definition["containerDefinitions"]:
        configuration = container.get("logConfiguration") or {}
        if configuration.get("logDriver") != "awslogs":
            continue
        name = configuration["options"]["awslogs-group"]
        if configuration["options"].get("awslogs-create-group") == "true":
            with contextlib.suppress(logs.exceptions.ResourceAlreadyExistsException):
                logs.create_log_group(logGroupName=name)
        groups = logs.describe_log_groups(logGroupNamePrefix=name)["logGroups"]
        if all(group["logGroupName"] != name for group in groups):
            raise _CannotStart(
                "ResourceInitializationError: failed to validate logger args: create stream has "
                "been retried 1 times: failed to create Cloudwatch log stream: "
                "ResourceNotFoundException: The specified log group does not exist."
            )
