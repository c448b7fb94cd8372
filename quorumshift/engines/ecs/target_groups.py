"""Reads which target group ECS has chosen for each version of a deployment.

The service only lists the pair of groups. ECS's choice is in each service revision's
``resolvedConfiguration`` (Amazon ECS API Reference, ServiceRevisionLoadBalancer).
"""

from collections.abc import Iterable, Mapping
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient
from quorumshift.adapters.aws.load_balancer import group_name
from quorumshift.domain.deployment.progress import TargetGroups
from quorumshift.engines.ecs.listing import ListedDeployments
from quorumshift.logs import logger


class RevisionTargetGroups:
    """Implements ``ports.TargetGroupReader`` for one service under the ECS controller."""

    def __init__(self, ecs: EcsClient, cluster: str, service: str) -> None:
        self._ecs = ecs
        self._reader = ListedDeployments(ecs, cluster, service)

    def read_target_groups(self, deployment: str) -> TargetGroups:
        """Read the target groups of the deployment's source and target revisions."""
        details = next(self._reader.describe_all([self._reader.build_arn(deployment)]), None)
        if details is None:
            return TargetGroups()
        new = details["targetServiceRevision"]["arn"]
        old = [source["arn"] for source in details.get("sourceServiceRevisions") or ()]
        try:
            response = self._ecs.describe_service_revisions(serviceRevisionArns=[new, *old])
        except ClientError as error:  # for example, a permissions boundary denies the call
            logger.warning("Could not read the service revisions: %s", error)
            return TargetGroups()
        revisions = response["serviceRevisions"]
        return TargetGroups(
            old=_find_only_group(one for one in revisions if one["serviceRevisionArn"] in old),
            new=_find_only_group(one for one in revisions if one["serviceRevisionArn"] == new),
        )


def _find_only_group(revisions: Iterable[Mapping[str, Any]]) -> str:
    """Return the name of these revisions' target group, or "" unless there is exactly one."""
    groups = {
        group_name(balancer.get("targetGroupArn") or "")
        for revision in revisions
        for balancer in (revision.get("resolvedConfiguration") or {}).get("loadBalancers") or ()
    }
    return groups.pop() if len(groups) == 1 else ""
