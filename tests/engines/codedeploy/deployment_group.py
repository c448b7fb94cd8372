"""A deployment group in memory, with the ids and times that the tests of CodeDeploy share."""

from __future__ import annotations

from typing import Any

from tests.adapters.aws.api import Api

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"
EXECUTION = "arn:aws:states:eu-west-1:123456789012:execution:sample-deploy:one"
SINCE = "2026-11-22T10:00:00Z"


class Group:
    """A deployment group in memory, as far as listing and creating go."""

    def __init__(self, *known: dict[str, Any]) -> None:
        self.known = [*known]
        self.late: list[dict[str, Any]] = []  # known to all but the lists

    def names(self, includeOnlyStatuses: Any = None, **_: Any) -> dict[str, Any]:
        return {
            "deployments": [
                one["deploymentId"]
                for one in self.known
                if includeOnlyStatuses is None or one["status"] in includeOnlyStatuses
            ]
        }

    def get(self, deploymentIds: list[str]) -> dict[str, Any]:
        every = {one["deploymentId"]: one for one in (*self.known, *self.late)}
        return {"deploymentsInfo": [every[one] for one in deploymentIds]}

    def api(self, create: Any) -> Api:
        return Api(
            "codedeploy",
            list_deployments=self.names,
            batch_get_deployments=self.get,
            create_deployment=create,
        )
