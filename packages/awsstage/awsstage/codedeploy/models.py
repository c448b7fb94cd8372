"""The state of a CodeDeploy deployment, and its descriptions in API responses.

A deployment has a single *target*, which is the ECS service.
"""

import secrets
import string
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from awsstage.codedeploy.appspec import AppSpec
from awsstage.core.interruptible_thread import InterruptibleOperation

EVENTS = (
    "BeforeInstall",
    "Install",
    "AfterInstall",
    "AllowTestTraffic",
    "AfterAllowTestTraffic",
    "BeforeAllowTraffic",
    "AllowTraffic",
    "AfterAllowTraffic",
)
ACTIVE_STATUSES = ("Created", "Queued", "InProgress", "Baking", "Ready")
_TARGET_STATUS = {"Created": "Pending", "Queued": "Pending", "Stopped": "Failed"}


def new_id() -> str:
    """Return a random deployment ID in CodeDeploy's format, such as ``d-A1B2C3D4E``."""
    alphabet = string.ascii_uppercase + string.digits
    return "d-" + "".join(secrets.choice(alphabet) for _ in range(9))


def now() -> datetime:
    """Return the real time. Timestamps don't follow the simulated clock."""
    return datetime.now(UTC)


@dataclass
class Event:
    """One lifecycle event of the target."""

    name: str
    status: str = "Pending"
    started: datetime | None = None
    ended: datetime | None = None
    diagnostics: dict[str, str] | None = None

    def describe(self) -> dict[str, Any]:
        """Return the event in the format of GetDeploymentTarget."""
        fields = {
            "lifecycleEventName": self.name,
            "status": self.status,
            "startTime": self.started,
            "endTime": self.ended,
            "diagnostics": self.diagnostics,
        }
        return {key: value for key, value in fields.items() if value is not None}


@dataclass
class DeploymentTaskSet:
    """The blue or green task set, with its ID and its target group's ARN and name.

    ``described``: ECS's most recent description of the task set.
    """

    task_set: str
    target_group: str
    target_group_name: str
    described: dict[str, Any] = field(default_factory=dict)


@dataclass(eq=False)
class Deployment(InterruptibleOperation):
    """A deployment or a rollback.

    ``group``: moto's record of the deployment group.
    ``alarms``: the alarm configuration in effect.
    ``override``: the request's ``overrideAlarmConfiguration``, if any.
    ``continued``: the wait types, such as ``READY_WAIT``, that ContinueDeployment has ended.
    ``weight``: the percentage of production traffic that goes to green.
    """

    group: Any
    config: str
    revision: dict[str, Any]
    appspec: AppSpec
    description: str
    creator: str
    auto_rollback: Mapping[str, Any]
    alarms: Mapping[str, Any]
    override: Mapping[str, Any] | None = None
    id: str = field(default_factory=new_id)
    status: str = "Created"
    created: datetime = field(default_factory=now)
    started: datetime | None = None
    completed: datetime | None = None
    error: dict[str, str] | None = None
    rollback: dict[str, str] = field(default_factory=dict)
    previous_revision: dict[str, Any] | None = None
    termination_wait: bool = False
    continued: set[str] = field(default_factory=set)
    blue: DeploymentTaskSet | None = None
    green: DeploymentTaskSet | None = None
    weight: int = 0
    events: dict[str, Event] = field(default_factory=lambda: {name: Event(name) for name in EVENTS})

    @property
    def application(self) -> str:
        """The application's name."""
        return str(self.group.application.application_name)

    @property
    def group_name(self) -> str:
        """The deployment group's name."""
        return str(self.group.deployment_group_name)

    @property
    def active(self) -> bool:
        """Whether the deployment hasn't ended yet."""
        return self.status in ACTIVE_STATUSES

    @property
    def service(self) -> tuple[str, str]:
        """The names of the deployment group's ECS cluster and service."""
        first = self.group.ecs_services[0]
        return str(first["clusterName"]), str(first["serviceName"])

    @property
    def target_id(self) -> str:
        """The target's ID, in the form ``cluster:service``."""
        return ":".join(self.service)

    def describe(self) -> dict[str, Any]:
        """Return the deployment in the format of GetDeployment."""
        group = self.group
        overview = dict.fromkeys(
            ("Pending", "InProgress", "Succeeded", "Failed", "Skipped", "Ready"), 0
        )
        overview[self.target_status] += 1
        fields = {
            "applicationName": self.application,
            "deploymentGroupName": self.group_name,
            "deploymentConfigName": self.config,
            "deploymentId": self.id,
            "previousRevision": self.previous_revision,
            "revision": self.revision,
            "status": self.status,
            "errorInformation": self.error,
            "createTime": self.created,
            "startTime": self.started,
            "completeTime": self.completed,
            "deploymentOverview": overview,
            "description": self.description or None,
            "creator": self.creator,
            "ignoreApplicationStopFailures": False,
            "autoRollbackConfiguration": self.auto_rollback or None,
            "updateOutdatedInstancesOnly": False,
            "rollbackInfo": dict(self.rollback),
            "deploymentStyle": group.deployment_style
            or {"deploymentType": "BLUE_GREEN", "deploymentOption": "WITH_TRAFFIC_CONTROL"},
            "instanceTerminationWaitTimeStarted": self.termination_wait,
            "blueGreenDeploymentConfiguration": group.blue_green_deployment_configuration,
            "loadBalancerInfo": group.load_balancer_info,
            "fileExistsBehavior": "DISALLOW",
            "deploymentStatusMessages": [],
            "computePlatform": "ECS",
            "overrideAlarmConfiguration": self.override,
        }
        return {key: value for key, value in fields.items() if value is not None}

    @property
    def target_status(self) -> str:
        """The deployment's status, mapped to the statuses that a target can have."""
        return _TARGET_STATUS.get(self.status, self.status)

    def describe_target(
        self, target_arn: str, task_sets_info: list[dict[str, Any]]
    ) -> dict[str, Any]:
        """Return the target in the format of GetDeploymentTarget."""
        times = [
            time
            for event in self.events.values()
            for time in (event.started, event.ended)
            if time is not None
        ]
        return {
            "deploymentTargetType": "ECSTarget",
            "ecsTarget": {
                "deploymentId": self.id,
                "targetId": self.target_id,
                "targetArn": target_arn,
                "lastUpdatedAt": max([self.created, *times]),
                "lifecycleEvents": [event.describe() for event in self.events.values()],
                "status": self.target_status,
                "taskSetsInfo": task_sets_info,
            },
        }

    def describe_colours(self) -> list[dict[str, Any]]:
        """Return ``taskSetsInfo`` for blue and green. ``identifer`` is the API's own spelling."""
        task_sets_info = []
        for label, colour, weight in (
            ("Blue", self.blue, 100 - self.weight),
            ("Green", self.green, self.weight),
        ):
            if colour is None:
                continue
            description = colour.described
            task_sets_info.append(
                {
                    "identifer": colour.task_set,
                    "desiredCount": description.get("computedDesiredCount", 0),
                    "pendingCount": description.get("pendingCount", 0),
                    "runningCount": description.get("runningCount", 0),
                    "status": description.get("status", "ACTIVE"),
                    "trafficWeight": float(weight),
                    "targetGroup": {"name": colour.target_group_name},
                    "taskSetLabel": label,
                }
            )
        return task_sets_info
