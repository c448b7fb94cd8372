"""The state of one task, and its description in a DescribeTasks response."""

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
    """Return the real time. ECS's timestamps don't follow the simulated clock."""
    return datetime.now(UTC)


@dataclass(frozen=True, slots=True)
class Place:
    """Where a task runs."""

    subnet: str
    zone: str


@dataclass(frozen=True, slots=True)
class Instance:
    """A container instance, with its EC2 instance ``id`` and its security ``groups``."""

    arn: str
    id: str
    cluster: str
    address: str
    place: Place
    groups: tuple[str, ...] = ()


_NO_REPLACEMENT = (math.inf, "", False)


@dataclass(eq=False)
class TaskRecord:
    """One task.

    ``service``: the service's name, or an empty string for a task that RunTask started.
    ``number``: its position among all the simulator's tasks, from 0.
    ``sequence``: its position among the service's tasks, from 1.
    ``provider``: its capacity provider, or an empty string if it uses a launch type.
    ``address``: the address that clients use, which is the instance's except in awsvpc mode.
    ``groups``: the security groups of that address.
    ``bridged``: the container's own address, in bridge mode.
    ``ports``: the host port for each container port.
    ``initial_count``: the desired count that the service was created with.
    ``digests``: the image digests that its deployment has pinned, by container name.
    ``pid``: the ID of the container's process, while that runs.
    ``proved``: whether it has ever been healthy or, without a health check, has run for a while.
    ``rejected``: whether the rolling scheduler stopped it as unhealthy before it passed all checks.
    ``protected_until``: when its protection ends or ended, in epoch seconds.
    ``times``: the timestamps for DescribeTasks, by field name.
    ``last_logged``, ``last_notified``: the state last reported to the event log and to EventBridge.
    ``sidecars``: for each additional container that has started, a function that describes it.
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
    last_logged: tuple[str, ...] = ()
    last_notified: tuple[str, ...] = ()
    sidecars: list[Callable[[], dict[str, Any]]] = field(default_factory=list)
    stopping: threading.Event = field(default_factory=threading.Event)
    _scheduled_replacement: tuple[float, str, bool] = _NO_REPLACEMENT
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
        """The address on which the task's program listens."""
        return self.bridged or self.address

    @property
    def protected(self) -> bool:
        """Whether task protection currently keeps scale-in and deployments from stopping the
        task."""
        return time.time() < self.protected_until

    @property
    def wanted(self) -> bool:
        """Whether the task hasn't been told to stop."""
        return self.desired_status == RUNNING

    @property
    def failed(self) -> bool:
        """Whether the task failed to start: it crashed or was stopped as unhealthy before it had
        ever been healthy."""
        crashed = self.stop_code in (FAILED_TO_START, CONTAINER_EXITED)
        failed_early = not self.proved and (crashed or self.health == UNHEALTHY)
        return not self.wanted and (failed_early or self.rejected)

    def listed_tags(self) -> list[dict[str, str]]:
        """Return the tags in the ECS API's format."""
        return [{"key": key, "value": value} for key, value in self.tags.items()]

    def leave(self, at: float, reason: str, *, even_protected: bool) -> None:
        """Schedule the task's replacement for the monotonic time ``at``. Task protection postpones
        the replacement, unless ``even_protected`` is set."""
        self._scheduled_replacement = at, reason, even_protected

    def stay(self) -> None:
        """Cancel the replacement that :meth:`leave` scheduled."""
        self._scheduled_replacement = _NO_REPLACEMENT

    @property
    def leaving(self) -> str:
        """The reason why the task is due to be replaced now, or an empty string if it isn't."""
        at, reason, even_protected = self._scheduled_replacement
        due = time.monotonic() >= at and (even_protected or not self.protected)
        return reason if due else ""

    def end(self, reason: str, code: str) -> bool:
        """Tell the task to stop. If it was already told, keep the first reason and return false."""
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
        """Return the task's entry in a DescribeTasks response."""
        definition = self.task_definition
        interface_id = f"eni-{self.id[:17]}"
        description: dict[str, Any] = {
            "attachments": [
                {
                    "id": f"{self.id[:8]}-0000-4000-8000-{self.id[:12]}",
                    "type": "ElasticNetworkInterface",
                    "status": "DELETED" if self.last_status == STOPPED else "ATTACHED",
                    "details": [
                        {"name": "subnetId", "value": self.place.subnet},
                        {"name": "networkInterfaceId", "value": interface_id},
                        {"name": "privateIPv4Address", "value": self.address},
                    ],
                }
            ],
            "availabilityZone": self.place.zone,
            "clusterArn": self.cluster_arn,
            "connectivity": "CONNECTED",
            "containers": [
                self._describe_container(interface_id),
                *(describe() for describe in self.sidecars),
            ],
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
        return (
            self._adapt_description_to_ec2(description, self.instance)
            if self.instance
            else description
        )

    def _adapt_description_to_ec2(
        self, description: dict[str, Any], instance: Instance
    ) -> dict[str, Any]:
        """Convert a Fargate task's description to the EC2 launch type. Only an awsvpc task has a
        network interface. Other tasks get port bindings, which don't show the instance's address.
        """
        del description["platformFamily"], description["platformVersion"]
        description |= {"launchType": "EC2", "containerInstanceArn": instance.arn}
        if self.address == instance.address:
            bindings = self.ports.items() if "startedAt" in self.times else ()
            description["attachments"] = []
            description["containers"][0] |= {
                "networkInterfaces": [],
                "networkBindings": [
                    {
                        "bindIP": "0.0.0.0",
                        "containerPort": container_port,
                        "hostPort": host_port,
                        "protocol": "tcp",
                    }
                    for container_port, host_port in bindings
                ],
            }
        return description

    def _describe_container(self, interface_id: str) -> dict[str, Any]:
        started = self.last_status not in ("PROVISIONING", "PENDING")
        ended = self.exit_code is not None or self.last_status == STOPPED
        status = RUNNING if started else "PENDING"
        if ended:
            status = STOPPED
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
                {"attachmentId": interface_id, "privateIpv4Address": self.address},
            ],
            "cpu": str(self.container.get("cpu", 0)),
        }
        return {key: value for key, value in container.items() if value is not None}
