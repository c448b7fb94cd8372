"""Provides a fake CodeDeploy deployment group, and the ARNs that the CodeDeploy tests share."""

from typing import Any

from tests.adapters.aws.api import Api

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"
EXECUTION = "arn:aws:states:eu-west-1:123456789012:execution:sample-deploy:one"
SINCE = "2026-11-22T10:00:00Z"


class FakeDeploymentGroup:
    """Lists and describes the deployments in ``known``. Those in ``late`` can be described, but
    aren't listed yet."""

    def __init__(self, *known: dict[str, Any]) -> None:
        self.known = [*known]
        self.late: list[dict[str, Any]] = []

    def names(self, includeOnlyStatuses: Any = None, **_: Any) -> dict[str, Any]:
        """Respond to ListDeployments."""
        return {
            "deployments": [
                deployment["deploymentId"]
                for deployment in self.known
                if includeOnlyStatuses is None or deployment["status"] in includeOnlyStatuses
            ]
        }

    def get(self, deploymentIds: list[str]) -> dict[str, Any]:
        """Respond to BatchGetDeployments."""
        by_id = {deployment["deploymentId"]: deployment for deployment in (*self.known, *self.late)}
        return {"deploymentsInfo": [by_id[deployment_id] for deployment_id in deploymentIds]}

    def api(self, create: Any) -> Api:
        """Return a fake CodeDeploy client that responds to CreateDeployment with ``create``."""
        return Api(
            "codedeploy",
            list_deployments=self.names,
            batch_get_deployments=self.get,
            create_deployment=create,
        )
