"""A service revision: what a service was at one time, and the tasks that are it.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-revision.html
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from awsstage.ecs.deployments.routes import Routes
from awsstage.ecs.services import Service
from awsstage.ecs.task_sets import TaskSet

_REVISED = (
    "task_definition",
    "load_balancers",
    "network_configuration",
    "platform_version",
    "launch",
)
"""Of moto's record: a change of one of these is a new revision."""


def revised(record: Any) -> dict[str, Any]:
    """What of the service makes a revision, now."""
    return {name: getattr(record, name) for name in _REVISED}


@dataclass(eq=False)
class Revision:
    """``made_of``: see :func:`revised`. ``routes``: since its deployment knows them.
    ``completed``: it was deployed successfully."""

    service: Service
    task_set: TaskSet
    made_of: dict[str, Any]
    routes: Routes | None = None
    completed: bool = False

    @property
    def arn(self) -> str:
        """``…:service-revision/CLUSTER/SERVICE/NUMBER``; its tasks are ``startedBy``
        ``ecs-svc/NUMBER``."""
        return self.task_set.revision_arn

    @property
    def group(self) -> str:
        """ARN of the target group that its tasks are in; empty without a load balancer."""
        balancers = self.task_set.balancers
        return str(balancers[0]["targetGroupArn"]) if balancers else ""

    def restore(self) -> None:
        """Let the service be this again."""
        self.restore_record()
        self.service.make_primary(self.task_set.id)

    def restore_record(self) -> None:
        """Let the service's record say this again."""
        for name, value in self.made_of.items():
            setattr(self.service.record, name, value)

    def is_steady(self) -> bool:
        """All tasks that it should have run, and are well."""
        return self.task_set.settled(self.service.desired)

    def summary(self) -> dict[str, Any]:
        """Its tasks, as a service deployment counts them."""
        return {
            "arn": self.arn,
            "requestedTaskCount": self.task_set.desired(self.service.desired),
            "runningTaskCount": self.task_set.running(),
            "pendingTaskCount": self.task_set.pending(),
        }

    def describe(self) -> dict[str, Any]:
        """As DescribeServiceRevisions answers it."""
        record, task_set = self.service.record, self.task_set
        told = {
            "serviceRevisionArn": self.arn,
            "serviceArn": record.arn,
            "clusterArn": record.cluster_arn,
            "taskDefinition": task_set.task_definition["taskDefinitionArn"],
            **task_set.launch,
            "platformFamily": "Linux",
            "loadBalancers": self.made_of["load_balancers"],
            "serviceRegistries": record.service_registries,
            "networkConfiguration": task_set.network,
            "containerImages": [
                _image(container, task_set.digests)
                for container in task_set.task_definition["containerDefinitions"]
            ],
            "guardDutyEnabled": False,
            "createdAt": task_set.created,
        }
        if self.routes is not None:
            group, rule = self.routes.target, self.routes.production
            resolved = {"targetGroupArn": group, "productionListenerRule": rule}
            told["resolvedConfiguration"] = {"loadBalancers": [resolved]}
        return told


def _image(container: dict[str, Any], pinned: dict[str, str]) -> dict[str, str]:
    digest = container["image"].partition("@")[2] or pinned.get(container["name"])
    return {
        "containerName": container["name"],
        "image": container["image"],
        **({"imageDigest": digest} if digest else {}),
    }
