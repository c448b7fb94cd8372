"""How the deployments of ECS itself stand, and how to stop one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code
from quorumshift.adapters.aws.service_deployments import reading
from quorumshift.adapters.aws.service_deployments.listed import (
    ACTIVE,
    ROLLING_BACK,
    Asked,
    ListedDeployments,
    id_of,
)
from quorumshift.adapters.aws.service_deployments.revisions import started_by
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.rollout.marks import mark_for
from quorumshift.domain.rollout.previous import Deployed
from quorumshift.domain.rollout.rollout import Rollout
from quorumshift.ports.deployments import OwnDeployment

_CONFIGURATION = "deploymentConfiguration"
_OVER = "ConflictException"
"""It has ended, or its old tasks are ending (API reference, StopServiceDeployment)."""


class ServiceDeployments:
    """Implements ``ports.Deployments`` and ``ports.DeploymentHistory`` for one service under the
    ECS controller."""

    def __init__(
        self, ecs: Any, cluster: str, service: str, asked: Asked, *, moved: bool = False
    ) -> None:
        """``moved``: CodeDeploy deployed the service before, so no deployment of ECS founds it."""
        self._ecs = ecs
        self._moved = moved
        self._listed = ListedDeployments(ecs, cluster, service, asked)

    def describe(self, deployment: str) -> Rollout:
        """The deployment, or its rollback, in the domain's words."""
        itself, back = reading.without_rollback(deployment)
        found = next(self._listed.described([self._listed.arn(itself)]), None)
        if found is None:
            raise MissingResource(
                f"ECS knows no service deployment {itself}; it is kept for 90 days"
            )
        if back:
            return reading.rollback(found)
        rollout = reading.rollout(self._with_alarms(found), self._listed.mark(found))
        if rollout.founds and (self._moved or self._runs_beside(found)):
            rollout = replace(rollout, founds=False)
        if not reading.is_replaced(found):
            return rollout
        later = self._listed.briefs(createdAt={"after": found["createdAt"]})
        next_ones = [id_of(one) for one in later if id_of(one) != itself]
        return replace(rollout, replaced_by=next_ones[-1] if next_ones else None)

    def _with_alarms(self, found: Mapping[str, Any]) -> Mapping[str, Any]:
        """AWS does not promise to show a deployment's alarms. While it runs, they are the
        service's."""
        told = found.get(_CONFIGURATION) or {}
        if "alarms" in told or found["status"] not in ACTIVE:
            return found
        alarms = (self._listed.service().get(_CONFIGURATION) or {}).get("alarms")
        return {**found, _CONFIGURATION: {**told, "alarms": alarms}}

    def _runs_beside(self, found: Mapping[str, Any]) -> bool:
        """Whether tasks of another revision run. Then this is not the first deployment, although it
        names nothing that it replaces. The hooks let a first one through, and those tasks would
        end."""
        own = started_by(found["targetServiceRevision"]["arn"])
        service = self._listed.service()
        running = (*(service.get("deployments") or ()), *(service.get("taskSets") or ()))
        return any(one["id"] != own and one.get("runningCount") for one in running)

    def brief(self, deployment: str) -> Rollout:
        """It costs no call more to tell all."""
        return self.describe(deployment)

    def stop(self, deployment: str) -> None:
        """Have ECS roll it back."""
        arn = self._listed.arn(reading.without_rollback(deployment)[0])
        try:
            self._ecs.stop_service_deployment(serviceDeploymentArn=arn, stopType="ROLLBACK")
        except ClientError as error:
            if code(error) != _OVER:
                raise

    def active(self) -> str | None:
        """The service's deployment that has not ended, or the rollback that has not."""
        for one in self._listed.briefs(status=list(ACTIVE)):
            back = one["status"] in ROLLING_BACK
            return reading.rollback_of(id_of(one)) if back else id_of(one)
        return None

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment that this execution started, even if it has ended."""
        mark = mark_for(execution, "none:0").execution
        found = (one for one, its in self._since(since) if its.execution == mark)
        return next((id_of(one) for one in found), None)

    def ended_well(self) -> Iterator[Deployed]:
        """The deployments of our executions that succeeded, newest first."""
        for _, mark in self._listed.ours(status=["SUCCESSFUL"]):
            yield Deployed(mark.revision, mark.over, mark.irreversible, mark.was)

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last deployment that one of our executions started."""
        for one, mark in self._since(since):
            return OwnDeployment(id_of(one), mark.execution)
        return None

    def _since(self, since: str) -> Iterator[tuple[dict[str, Any], Any]]:
        return self._listed.ours(createdAt={"after": since})
