"""What ECS knows of one task, and how DescribeTasks returns it."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from awsstage.core.world import World
from awsstage.ecr import images

RUNNING = "RUNNING"
STOPPED = "STOPPED"
HEALTHY = "HEALTHY"
UNHEALTHY = "UNHEALTHY"
UNKNOWN = "UNKNOWN"

FAILED_TO_START = "TaskFailedToStart"
CONTAINER_EXITED = "EssentialContainerExited"
SCHEDULER = "ServiceSchedulerInitiated"
USER = "UserInitiated"
SPOT_INTERRUPTION = "SpotInterruption"
INFRASTRUCTURE_HEALTH = "InfrastructureHealth"


def now() -> datetime:
    """The real time: ECS's time stamps are not scaled."""
    return datetime.now(UTC)


@dataclass(frozen=True, slots=True)
class Place:
    """Where a task runs."""

    subnet: str
    zone: str


@dataclass(frozen=True, slots=True)
class Instance:
    """A container instance. ``id``: EC2's. ``groups``: its security groups."""

    arn: str
    id: str
    cluster: str
    address: str
    place: Place
    groups: tuple[str, ...] = ()


_NEVER = (math.inf, "", False)


@dataclass(eq=False)
class TaskRecord:
    """One task.

    ``service``: empty for a task that RunTask started.
    ``number``: counts the tasks of the stage from 0.
    ``sequence``: counts those of the service from 1.
    ``provider``: its capacity provider; empty for the launch type FARGATE.
    ``address``: where others reach it; its instance's, unless the network mode is awsvpc.
    ``groups``: the security groups of that address.
    ``bridged``: the address of its container behind a bridge.
    ``ports``: port of the container → that of the instance.
    ``initial_count``: how many tasks the service was made with.
    ``digests``: container → the digest that its deployment has pinned.
    ``pid``: of the container's process, while it runs.
    ``proved``: it has been healthy or, without a health check, has run for a while.
    ``rejected``: a rolling scheduler stopped it as unhealthy before it ever passed all checks.
    ``protected_until``: epoch seconds; in the past once its protection has ended.
    ``times``: DescribeTasks' time stamps by name.
    ``told``, ``noticed``: its state as last reported to the event log and to EventBridge.
    ``sidecars``: each describes a further container, once it has started.
    """

    arn: str
    cluster_arn: str
    service: str
    task_set: str
    task_definition: dict[str, Any]
    number: int
    sequence: int
    address: str
    provider: str
    place: Place
    initial_count: int = 0
    instance: Instance | None = None
    groups: tuple[str, ...] = ()
    bridged: str = ""
    ports: dict[int, int] = field(default_factory=dict)
    last_status: str = "PROVISIONING"
    desired_status: str = RUNNING
    health: str = UNKNOWN
    stopped_reason: str = ""
    stop_code: str = ""
    exit_code: int | None = None
    container_reason: str = ""
    image_digest: str = ""
    digests: dict[str, str] = field(default_factory=dict)
    pid: int | None = None
    proved: bool = False
    rejected: bool = False
    protected_until: float = 0.0
    tags: dict[str, str] = field(default_factory=dict)
    times: dict[str, datetime] = field(default_factory=lambda: {"createdAt": now()})
    told: tuple[str, ...] = ()
    noticed: tuple[str, ...] = ()
    sidecars: list[Callable[[], dict[str, Any]]] = field(default_factory=list)
    stopping: threading.Event = field(default_factory=threading.Event)
    _leaves: tuple[float, str, bool] = _NEVER
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def id(self) -> str:
        """The last part of the ARN."""
        return self.arn.rpartition("/")[2]

    @property
    def container(self) -> dict[str, Any]:
        """The definition of its first container. The others are sidecars."""
        return dict(self.task_definition["containerDefinitions"][0])

    def pull(self, world: World, container: Mapping[str, Any]) -> images.Image:
        """Pull a container's image. The first task of a deployment resolves a tag for all later
        ones (ECS Developer Guide, "Container image resolution"). Raises ``CannotPull``."""
        name, reference = container["name"], container["image"]
        if container.get("versionConsistency") == "disabled" or "@" in reference:
            return images.pull(world, reference)
        if name not in self.digests:
            self.digests.setdefault(name, images.pull(world, reference).digest)
        return images.pull(world, f"{reference}@{self.digests[name]}")

    @property
    def own_address(self) -> str:
        """Where its program listens."""
        return self.bridged or self.address

    @property
    def protected(self) -> bool:
        """Scale-in and deployments may not end it now."""
        return time.time() < self.protected_until

    @property
    def wanted(self) -> bool:
        """ECS wants it to run."""
        return self.desired_status == RUNNING

    @property
    def failed(self) -> bool:
        """It has ended before it ever was well, and nobody wanted that."""
        by_itself = self.stop_code in (FAILED_TO_START, CONTAINER_EXITED)
        unproved = not self.proved and (by_itself or self.health == UNHEALTHY)
        return not self.wanted and (unproved or self.rejected)

    def listed_tags(self) -> list[dict[str, str]]:
        """The tags as ECS lists them."""
        return [{"key": key, "value": value} for key, value in self.tags.items()]

    def leave(self, at: float, reason: str, *, even_protected: bool) -> None:
        """From ``at`` on (of the monotonic clock) ECS replaces it, for this reason."""
        self._leaves = at, reason, even_protected

    def stay(self) -> None:
        """Take :meth:`leave` back."""
        self._leaves = _NEVER

    @property
    def leaving(self) -> str:
        """Why ECS replaces it now; empty while it does not."""
        at, reason, even_protected = self._leaves
        due = time.monotonic() >= at and (even_protected or not self.protected)
        return reason if due else ""

    def end(self, reason: str, code: str) -> bool:
        """Want it stopped. The first reason stays; ``False`` when there was one before."""
        with self._lock:
            if self.desired_status == STOPPED:
                return False
            self.desired_status = STOPPED
            self.stopped_reason = reason
            self.stop_code = code
            self.times["stoppingAt"] = now()
        self.stopping.set()
        return True

    def describe(self) -> dict[str, Any]:
        """The task as DescribeTasks answers it."""
        definition = self.task_definition
        network = f"eni-{self.id[:17]}"
        described: dict[str, Any] = {
            "attachments": [
                {
                    "id": f"{self.id[:8]}-0000-4000-8000-{self.id[:12]}",
                    "type": "ElasticNetworkInterface",
                    "status": "DELETED" if self.last_status == STOPPED else "ATTACHED",
                    "details": [
                        {"name": "subnetId", "value": self.place.subnet},
                        {"name": "networkInterfaceId", "value": network},
                        {"name": "privateIPv4Address", "value": self.address},
                    ],
                }
            ],
            "availabilityZone": self.place.zone,
            "clusterArn": self.cluster_arn,
            "connectivity": "CONNECTED",
            "containers": [self._container(network), *(describe() for describe in self.sidecars)],
            "cpu": definition.get("cpu"),
            "memory": definition.get("memory"),
            "desiredStatus": self.desired_status,
            "group": f"service:{self.service}"
            if self.service
            else f"family:{definition['family']}",
            "healthStatus": self.health,
            "lastStatus": self.last_status,
            "overrides": {"containerOverrides": [{"name": self.container["name"]}]},
            "platformFamily": "Linux",
            "platformVersion": "1.4.0",
            "startedBy": self.task_set,
            "stoppedReason": self.stopped_reason or None,
            "stopCode": self.stop_code or None,
            "taskArn": self.arn,
            "taskDefinitionArn": definition["taskDefinitionArn"],
            "version": 1,
            "launchType": "FARGATE",
            **({"capacityProviderName": self.provider} if self.provider else {}),
            **self.times,
        }
        return self._on_instance(described, self.instance) if self.instance else described

    def _on_instance(self, described: dict[str, Any], instance: Instance) -> dict[str, Any]:
        """Only awsvpc gives it an interface, and ECS does not show the instance's address."""
        del described["platformFamily"], described["platformVersion"]
        described |= {"launchType": "EC2", "containerInstanceArn": instance.arn}
        if self.address == instance.address:
            bound = self.ports.items() if "startedAt" in self.times else ()
            described["attachments"] = []
            described["containers"][0] |= {
                "networkInterfaces": [],
                "networkBindings": [
                    {"bindIP": "0.0.0.0", "containerPort": own, "hostPort": port, "protocol": "tcp"}
                    for own, port in bound
                ],
            }
        return described

    def _container(self, network: str) -> dict[str, Any]:
        started = self.last_status not in ("PROVISIONING", "PENDING")
        ended = self.exit_code is not None or self.last_status == STOPPED
        status = STOPPED if ended else RUNNING if started else "PENDING"
        container = {
            "containerArn": self.arn.replace(":task/", ":container/") + f"/{self.id[:12]}",
            "taskArn": self.arn,
            "name": self.container["name"],
            "image": self.container["image"],
            "imageDigest": self.image_digest or None,
            "runtimeId": f"{self.id}-{self.number}",
            "lastStatus": status,
            "exitCode": self.exit_code,
            "reason": self.container_reason or None,
            "healthStatus": self.health,
            "networkBindings": [],
            "networkInterfaces": [
                {"attachmentId": network, "privateIpv4Address": self.address},
            ],
            "cpu": str(self.container.get("cpu", 0)),
        }
        return {key: value for key, value in container.items() if value is not None}
