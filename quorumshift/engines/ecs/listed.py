"""Lists a service's deployments and revisions, as ECS describes them."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import chunks, code, every
from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.domain.deployment.existing_service import is_of_codedeploy
from quorumshift.domain.deployment.marks import Mark, read_mark
from quorumshift.domain.deployment.progress import ASKED
from quorumshift.engines.ecs.hook_call import AT, FOR
from quorumshift.ports.deployments import Evidence

LoggedDetails = Callable[[str], Mapping[str, Any]]
"""Id of a deployment → the ``hookDetails`` that its first hook got. ECS may not show them again."""

ROLLING_BACK = ("ROLLBACK_REQUESTED", "ROLLBACK_IN_PROGRESS")
ACTIVE = ("PENDING", "IN_PROGRESS", "STOP_REQUESTED", *ROLLING_BACK)
"""ECS's statuses of a deployment that has not ended."""
OWN_SECONDS = 60.0
"""A service keeps its ``hookDetails``. So a later deployment of somebody else has our mark too.
Ours is the first one, and was created within so many seconds of the time in the details."""
_LISTED, _AT_ONCE = 100, 20
"""The most deployments that one call of ListServiceDeployments returns, and that one call of
DescribeServiceDeployments takes."""
_SUCCESSFUL = "SUCCESSFUL"
_GOES_BACK = (*ROLLING_BACK, "ROLLBACK_SUCCESSFUL")
_BEFORE = timedelta(hours=1)
"""A deployment is older than the revision that it makes."""
_LISTED_FOR = timedelta(days=85)
"""ECS refuses to list deployments since a time more than three months ago."""


class ListedDeployments:
    """Lists the deployments of one service, newest first."""

    def __init__(
        self, ecs: Any, cluster: str, service: str, logged: LoggedDetails = lambda _: {}
    ) -> None:
        self._ecs = ecs
        self._logged = logged
        self._which = {"cluster": cluster, "service": service}

    def service(self, *, whole: bool = False) -> dict[str, Any]:
        """The service itself (``whole``: see ``active_service``). Raises ``MissingResource``."""
        return active_service.describe(self._ecs, **self._which, whole=whole)

    def arn(self, deployment: str) -> str:
        """The ARN of a deployment, from its id."""
        return f"{self._prefix}/{deployment}"

    def briefs(self, **which: Any) -> list[dict[str, Any]]:
        """List the deployments (ListServiceDeployments documents no order). None for a service that
        CodeDeploy still deploys, for which ECS may refuse to list any."""
        asked: dict[str, Any] = {**self._which, "maxResults": _LISTED, **which}
        try:
            listed = list(every(self._ecs.list_service_deployments, "serviceDeployments", **asked))
        except ClientError as error:
            if code(error) != "UnsupportedFeatureException":
                raise
            return []
        return sorted(listed, key=lambda one: one["createdAt"], reverse=True)

    def described(self, arns: Sequence[str]) -> Iterator[dict[str, Any]]:
        """Describe these deployments, in the same order."""
        for some in chunks(arns, _AT_ONCE):
            found = self._ecs.describe_service_deployments(serviceDeploymentArns=some)
            by_arn = {one["serviceDeploymentArn"]: one for one in found["serviceDeployments"]}
            yield from (by_arn[arn] for arn in some if arn in by_arn)

    def ours(self, **which: Any) -> Iterator[tuple[dict[str, Any], Mark]]:
        """The deployments that our executions started, with their marks, newest first. It describes
        no more of them than are read."""
        last: tuple[dict[str, Any], Mark] | None = None
        for one in self.described([each["serviceDeploymentArn"] for each in self.briefs(**which)]):
            if (mark := self.mark(one)) is None:
                continue
            if last is not None and last[1] != mark:
                yield last
            last = one, mark  # of those with the same mark the oldest is ours
        if last is not None:
            yield last

    def purpose(self, found: Mapping[str, Any]) -> str:
        """What a described deployment is for, with our mark, if an execution of ours started it."""
        hooks = (found.get("deploymentConfiguration") or {}).get("lifecycleHooks") or ()
        shown = [one["hookDetails"] for one in hooks if isinstance(one.get("hookDetails"), dict)]
        details = next((one for one in shown if FOR in one), None)
        if details is None and not shown:
            details = self._logged(id_of(found))
        if not details:
            return ""
        age = found["createdAt"].timestamp() - float(details.get(AT) or 0)
        return str(details[FOR]) if abs(age) <= OWN_SECONDS else ""

    def mark(self, found: Mapping[str, Any]) -> Mark | None:
        """The mark of the execution that started a described deployment."""
        return read_mark(self.purpose(found))

    @functools.cached_property
    def _prefix(self) -> str:
        """The ARN of an old service does not name its cluster. That of a deployment does."""
        account = str(self.service()["serviceArn"]).partition(":service/")[0]
        return f"{account}:service-deployment/{self._which['cluster']}/{self._which['service']}"


def logged_details(evidence: Callable[[], Evidence]) -> LoggedDetails:
    """Build the function that reads a deployment's ``hookDetails`` from the hooks' log."""

    def read(deployment: str) -> Mapping[str, Any]:
        logged = (result.evidence.get(ASKED) for result in evidence().read(deployment))
        return next(filter(None, logged), {})

    return read


def id_of(found: Mapping[str, Any]) -> str:
    """The id of a deployment."""
    return str(found["serviceDeploymentArn"]).rpartition("/")[2]


class ServiceRevisions:
    """The revisions of one service, each with the id that its tasks are ``startedBy``."""

    def __init__(self, ecs: Any, cluster: str, service: str) -> None:
        self._listed = ListedDeployments(ecs, cluster, service)

    def __call__(self, service: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Describe the revisions of a service, as DescribeServices returns it, like task sets.
        ``PRIMARY``: it serves. ``externalId``: the deployment that started it. One without
        tasks is left over, ``DRAINING``. The first deployment of a service that was CodeDeploy's
        replaces a task set, and AWS does not say in which of both lists that is."""
        sets: list[dict[str, Any]] = list(service.get("taskSets") or ())
        if is_of_codedeploy(service):
            return sets
        running = {str(one["id"]): one for one in (*(service.get("deployments") or ()), *sets)}
        oldest = min((one["createdAt"] for one in running.values()), default=None)
        longest = datetime.now(UTC) - _LISTED_FOR
        since = {"createdAt": {"after": max(oldest - _BEFORE, longest)}} if oldest else {}
        deployments = self._listed.briefs(**since)
        if deployments:
            serving = self._serving(deployments[0]["serviceDeploymentArn"], running)
        else:  # the last one is long ago
            serving = next((name for name, one in running.items() if _is_primary(one)), "")
        started = {started_by(one["targetServiceRevisionArn"]): one for one in deployments}
        return [
            _as_task_set(each, running.get(each, {}), started.get(each, {}), serving)
            for each in dict.fromkeys(filter(None, [*running, *started, serving]))
        ]

    def _serving(self, newest: str, running: Mapping[str, Mapping[str, Any]]) -> str:
        """The serving revision: the previous one until all traffic has moved, and in a rollback. If
        the deployment names none, it is the one whose tasks run beside."""
        found = next(self._listed.described([newest]), None)
        if found is None:
            return ""
        target, sources = found["targetServiceRevision"], found.get("sourceServiceRevisions") or ()
        own = started_by(target["arn"])
        if _has_all_users(found, running.get(own, {})):
            return own
        back_to = started_by((found.get("rollback") or {}).get("serviceRevisionArn") or "")
        if back_to in running:
            return back_to
        if not sources:
            beside = (name for name, one in running.items() if name != own and _runs(one))
            return next(beside, own)
        return started_by(max(sources, key=_share)["arn"])


def _has_all_users(found: Mapping[str, Any], target: Mapping[str, Any]) -> bool:
    """Whether a deployment's new revision has all traffic. Its weight may be that from before a
    rollback. One that failed may not have moved the users, so then the weight counts as long as the
    tasks run."""
    status = found["status"]
    if status in _GOES_BACK or (status == "ROLLBACK_FAILED" and not _runs(target)):
        return False
    weight = found["targetServiceRevision"].get("requestedProductionTrafficWeight")
    return status == _SUCCESSFUL or float(weight or 0) >= 100


def _share(source: Mapping[str, Any]) -> tuple[float, int]:
    """A revision's share of the traffic. One without tasks may also be listed with all of it."""
    weight = float(source.get("requestedProductionTrafficWeight") or 0)
    return weight, int(source.get("runningTaskCount") or 0)


def _runs(running: Mapping[str, Any]) -> bool:
    return int(running.get("runningCount") or 0) > 0


def _is_primary(running: Mapping[str, Any]) -> bool:
    return running.get("status") == "PRIMARY"


def started_by(revision: str) -> str:
    """What ECS writes into the tasks of a service revision (its ARN)."""
    return f"ecs-svc/{revision.rpartition('/')[2]}"


def _as_task_set(
    name: str, runs: Mapping[str, Any], deployment: Mapping[str, Any], serving: str
) -> dict[str, Any]:
    wanted = int(runs.get("desiredCount") or runs.get("computedDesiredCount") or 0)
    has = int(runs.get("runningCount") or 0)
    steady = has == wanted and not runs.get("pendingCount")
    return {
        **{key: value for key, value in runs.items() if key != "status"},
        "id": name,
        "status": "PRIMARY" if name == serving else "ACTIVE" if wanted else "DRAINING",
        "externalId": id_of(deployment) if deployment else "",
        "createdAt": runs.get("createdAt") or deployment.get("createdAt"),
        "stabilityStatus": "STEADY_STATE" if steady else "STABILIZING",
    }
