"""A service revision: a snapshot of a service's settings, and the tasks that run with them.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-revision.html
"""

from dataclasses import dataclass
from typing import Any

from awsstage.ecs.deployments.routes import Routes
from awsstage.ecs.services import Service
from awsstage.ecs.task_sets import TaskSet

_REVISION_ATTRIBUTES = (
    "task_definition",
    "load_balancers",
    "network_configuration",
    "platform_version",
    "launch",
)
"""Changing any of these attributes of moto's service record creates a new revision."""


def get_revision_settings(record: Any) -> dict[str, Any]:
    """Return the settings in moto's service record that define a revision."""
    return {name: getattr(record, name) for name in _REVISION_ATTRIBUTES}


@dataclass(eq=False)
class Revision:
    """One revision of a service.

    ``service_settings``: the snapshot from :func:`get_revision_settings`.
    ``routes``: the target groups and listener rules, once the deployment has looked them up.
    ``completed``: whether the revision was deployed successfully.
    """

    service: Service
    task_set: TaskSet
    service_settings: dict[str, Any]
    routes: Routes | None = None
    completed: bool = False

    @property
    def arn(self) -> str:
        """``…:service-revision/CLUSTER/SERVICE/NUMBER``; its tasks are ``startedBy``
        ``ecs-svc/NUMBER``."""
        return self.task_set.revision_arn

    @property
    def group(self) -> str:
        """The ARN of the tasks' target group, or an empty string without a load balancer."""
        balancers = self.task_set.balancers
        return str(balancers[0]["targetGroupArn"]) if balancers else ""

    def restore(self) -> None:
        """Restore this revision's settings, and make its task set the primary one."""
        self.restore_record()
        self.service.make_primary(self.task_set.id)

    def restore_record(self) -> None:
        """Write this revision's settings back to moto's service record."""
        for name, value in self.service_settings.items():
            setattr(self.service.record, name, value)

    def is_steady(self) -> bool:
        """Return whether the desired number of tasks are running and healthy."""
        return self.task_set.settled(self.service.desired)

    def summary(self) -> dict[str, Any]:
        """Return the revision's task counts, as DescribeServiceDeployments reports them."""
        return {
            "arn": self.arn,
            "requestedTaskCount": self.task_set.desired(self.service.desired),
            "runningTaskCount": self.task_set.running(),
            "pendingTaskCount": self.task_set.pending(),
        }

    def describe(self) -> dict[str, Any]:
        """Return the revision's entry in a DescribeServiceRevisions response."""
        record, task_set = self.service.record, self.task_set
        description = {
            "serviceRevisionArn": self.arn,
            "serviceArn": record.arn,
            "clusterArn": record.cluster_arn,
            "taskDefinition": task_set.task_definition["taskDefinitionArn"],
            **task_set.launch,
            "platformFamily": "Linux",
            "loadBalancers": self.service_settings["load_balancers"],
            "serviceRegistries": record.service_registries,
            "networkConfiguration": task_set.network,
            "containerImages": [
                _describe_image(container, task_set.digests)
                for container in task_set.task_definition["containerDefinitions"]
            ],
            "guardDutyEnabled": False,
            "createdAt": task_set.created,
        }
        if self.routes is not None:
            group, rule = self.routes.target, self.routes.production
            resolved = {"targetGroupArn": group, "productionListenerRule": rule}
            description["resolvedConfiguration"] = {"loadBalancers": [resolved]}
        return description


def _describe_image(container: dict[str, Any], pinned_digests: dict[str, str]) -> dict[str, str]:
    digest = container["image"].partition("@")[2] or pinned_digests.get(container["name"])
    return {
        "containerName": container["name"],
        "image": container["image"],
        **({"imageDigest": digest} if digest else {}),
    }
