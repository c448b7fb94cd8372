"""A snapshot of the self-test's ECS services and tasks. Times come from ECS, in epoch seconds."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


class Version(StrEnum):
    """The version of the test program that a revision runs. It's stored in an environment variable,
    so it survives when the guard copies a revision to pin its image.

    The services start on ``FIRST``. ``GOOD`` and ``BAD`` are deployed with the guard installed, and
    ``UNGUARDED`` after it's removed. ``BAD`` exits on startup, and the others all work.
    """

    FIRST = "first"
    GOOD = "good"
    BAD = "bad"
    UNGUARDED = "unguarded"


@dataclass(frozen=True, slots=True)
class Task:
    """One ECS task. Each timestamp is ``None`` until its event has happened.

    ``stopping``: when the task began to stop.
    ``exited``: when its essential container exited.
    ``health``: the ``healthStatus`` of each running container, by name.
    """

    arn: str
    service: str
    version: Version
    started: float | None = None
    stopping: float | None = None
    exited: float | None = None
    stop_code: str = ""
    stop_reason: str = ""
    created: float | None = None
    health: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_running(self) -> bool:
        """Whether the task has started, and hasn't begun to stop."""
        return self.started is not None and self.stopping is None

    def is_up_at(self, moment: float) -> bool:
        """Whether the task was running at ``moment``. The bad version never counts as up."""
        if self.version is Version.BAD or self.started is None:
            return False
        return self.started <= moment and (self.stopping is None or moment < self.stopping)


@dataclass(frozen=True, slots=True)
class Service:
    """One ECS service, described by its primary deployment.

    ``deployed_at``: when that deployment was created.
    ``completed``: whether it has completed, and is the only deployment left.
    ``waits_for_lock``: whether a service event since ``deployed_at`` mentions a protected task.
    ``lacked_capacity_at``: when an event last reported missing capacity, or 0 if none has.
    """

    name: str
    revision: str
    version: Version
    deployed_at: float
    completed: bool
    waits_for_lock: bool = False
    last_event: str = ""
    lacked_capacity_at: float = 0.0


@dataclass(frozen=True, slots=True)
class Observation:
    """The test's services at the time ``at``, and every task seen so far, including stopped
    ones."""

    at: float
    services: tuple[Service, ...]
    tasks: tuple[Task, ...]

    def service(self, name: str) -> Service:
        return next(service for service in self.services if service.name == name)

    def task(self, arn: str) -> Task:
        return next(task for task in self.tasks if task.arn == arn)

    def list_running_tasks(self, service: str) -> list[Task]:
        """List the named service's tasks that have started and aren't stopping."""
        return [task for task in self.tasks if task.service == service and task.is_running]

    def find_services_that_ran(self, version: Version) -> set[str]:
        """Return the services that have ever had a task of this version."""
        return {task.service for task in self.tasks if task.version is version}

    def is_steady_on(self, version: Version) -> bool:
        """Whether every service has finished deploying ``version``, and runs exactly one task of
        it."""
        return all(
            service.completed
            and service.version is version
            and [task.version for task in self.list_running_tasks(service.name)] == [version]
            for service in self.services
        )
