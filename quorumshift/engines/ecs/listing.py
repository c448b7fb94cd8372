"""Lists a service's deployments and revisions, as ECS describes them."""

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code, chunks, paginate
from quorumshift.adapters.aws.ecs.service import describe
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.existing_service import is_of_codedeploy
from quorumshift.domain.deployment.metadata import DeploymentMetadata, parse_metadata
from quorumshift.domain.deployment.progress import REQUEST_DETAILS_KEY
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY, STARTED_AT_KEY
from quorumshift.ports.deployments import Evidence

LoggedDetails = Callable[[str], Mapping[str, Any]]
"""Returns the ``hookDetails`` that a deployment's first hook got, which ECS may not show again."""

ROLLING_BACK = ("ROLLBACK_REQUESTED", "ROLLBACK_IN_PROGRESS")
ACTIVE = ("PENDING", "IN_PROGRESS", "STOP_REQUESTED", *ROLLING_BACK)
"""ECS's statuses of a deployment that has not ended."""
MAX_METADATA_AGE_SECONDS = 60.0
"""The longest gap between the time in ``hookDetails`` and the creation of our deployment. A service
keeps its ``hookDetails``, so other tools' later deployments inherit our metadata."""
_PAGE_SIZE, _BATCH_SIZE = 100, 20
"""The most deployments that one call of ListServiceDeployments returns, and that one call of
DescribeServiceDeployments takes."""
_SUCCESSFUL = "SUCCESSFUL"
_ROLLBACK_STATUSES = (*ROLLING_BACK, "ROLLBACK_SUCCESSFUL")
_CREATION_MARGIN = timedelta(hours=1)
"""A deployment is older than the revision that it makes."""
_HISTORY_LIMIT = timedelta(days=85)
"""ECS refuses to list deployments since a time more than three months ago."""


class ListedDeployments:
    """Lists the deployments of one service, newest first."""

    def __init__(
        self, ecs: EcsClient, cluster: str, service: str, logged: LoggedDetails = lambda _: {}
    ) -> None:
        self._ecs = ecs
        self._read_logged_details = logged
        self._service_arguments = {"cluster": cluster, "service": service}

    def describe_service(self, *, whole: bool = False) -> dict[str, Any]:
        """Describe the ECS service. Raises ``MissingResource``.

        With ``whole``, the result keeps the fields that our version of botocore doesn't know.
        """
        return describe(self._ecs, *self._service_arguments.values(), whole=whole)

    def build_arn(self, deployment: str) -> str:
        """Build a service deployment's ARN from its ID."""
        return f"{self._arn_prefix}/{deployment}"

    def list_summaries(self, **filters: Any) -> list[dict[str, Any]]:
        """List the deployments that match these ListServiceDeployments filters, newest first.

        ECS documents no order, and may reject the call for a service that still uses CodeDeploy.
        The list is then empty.
        """
        arguments: dict[str, Any] = {**self._service_arguments, "maxResults": _PAGE_SIZE, **filters}
        try:
            summaries = list(
                paginate(self._ecs.list_service_deployments, "serviceDeployments", **arguments)
            )
        except ClientError as error:
            if aws_error_code(error) != "UnsupportedFeatureException":
                raise
            return []
        return sorted(summaries, key=lambda summary: summary["createdAt"], reverse=True)

    def describe_all(self, arns: Sequence[str]) -> Iterator[dict[str, Any]]:
        """Yield the details of these deployments in the given order, skipping any that ECS doesn't
        find."""
        for batch in chunks(arns, _BATCH_SIZE):
            response = self._ecs.describe_service_deployments(serviceDeploymentArns=batch)
            by_arn = {
                details["serviceDeploymentArn"]: details
                for details in response["serviceDeployments"]
            }
            yield from (dict(by_arn[arn]) for arn in batch if arn in by_arn)

    def list_ours(self, **filters: Any) -> Iterator[tuple[dict[str, Any], DeploymentMetadata]]:
        """Lazily yield the deployments that quorumshift started, with their metadata, newest first.

        Another tool's deployment inherits the service's metadata, so only the oldest deployment
        with the same metadata is ours.
        """
        candidate: tuple[dict[str, Any], DeploymentMetadata] | None = None
        for details in self.describe_all(
            [summary["serviceDeploymentArn"] for summary in self.list_summaries(**filters)]
        ):
            if (metadata := self.read_metadata(details)) is None:
                continue
            if candidate is not None and candidate[1] != metadata:
                yield candidate
            candidate = details, metadata  # of those with the same metadata the oldest is ours
        if candidate is not None:
            yield candidate

    def read_description(self, deployment: Mapping[str, Any]) -> str:
        """Return the description that quorumshift stored in the deployment's ``hookDetails``.

        If ECS omits those, they're read from the evidence log. The result is empty if there are
        none, or if their timestamp shows that they were inherited from an earlier deployment.
        """
        hooks = (deployment.get("deploymentConfiguration") or {}).get("lifecycleHooks") or ()
        hook_details = [
            entry["hookDetails"] for entry in hooks if isinstance(entry.get("hookDetails"), dict)
        ]
        details = next((entry for entry in hook_details if DESCRIPTION_KEY in entry), None)
        if details is None and not hook_details:
            details = self._read_logged_details(get_deployment_id(deployment))
        if not details:
            return ""
        age = deployment["createdAt"].timestamp() - float(details.get(STARTED_AT_KEY) or 0)
        return str(details[DESCRIPTION_KEY]) if abs(age) <= MAX_METADATA_AGE_SECONDS else ""

    def read_metadata(self, details: Mapping[str, Any]) -> DeploymentMetadata | None:
        """Return the deployment's execution and options, or ``None`` if we didn't start it."""
        return parse_metadata(self.read_description(details))

    @functools.cached_property
    def _arn_prefix(self) -> str:
        """The part of a service deployment's ARN that precedes its ID.

        The ARN of an old service does not name its cluster. That of a deployment does.
        """
        account = str(self.describe_service()["serviceArn"]).partition(":service/")[0]
        cluster, service = self._service_arguments["cluster"], self._service_arguments["service"]
        return f"{account}:service-deployment/{cluster}/{service}"


def build_details_reader(evidence: Callable[[], Evidence]) -> LoggedDetails:
    """Build the function that reads a deployment's ``hookDetails`` from the hooks' log."""

    def read_details(deployment: str) -> Mapping[str, Any]:
        """Return the first ``hookDetails`` in the deployment's evidence log, or an empty
        mapping."""
        logged = (
            result.evidence.get(REQUEST_DETAILS_KEY) for result in evidence().read(deployment)
        )
        return next(filter(None, logged), {})

    return read_details


def get_deployment_id(details: Mapping[str, Any]) -> str:
    """Return the ID at the end of a service deployment's ARN."""
    return arn_suffix(str(details["serviceDeploymentArn"]))


class ServiceRevisions:
    """The revisions of one service, each with the id that its tasks are ``startedBy``."""

    def __init__(self, ecs: EcsClient, cluster: str, service: str) -> None:
        self._reader = ListedDeployments(ecs, cluster, service)

    def __call__(self, service: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Present the service's revisions as task sets, so that both engines can discover tasks
        alike.

        The serving revision is ``PRIMARY``, a leftover one is ``DRAINING``, and ``externalId`` is
        the deployment that started it. After a migration from CodeDeploy, AWS doesn't document
        whether the old tasks appear under ``deployments`` or ``taskSets``, so both are read.
        """
        task_sets: list[dict[str, Any]] = list(service.get("taskSets") or ())
        if is_of_codedeploy(service):
            return task_sets
        running = {
            str(entry["id"]): entry for entry in (*(service.get("deployments") or ()), *task_sets)
        }
        oldest = min((entry["createdAt"] for entry in running.values()), default=None)
        earliest_allowed = datetime.now(UTC) - _HISTORY_LIMIT
        since = (
            {"createdAt": {"after": max(oldest - _CREATION_MARGIN, earliest_allowed)}}
            if oldest
            else {}
        )
        deployments = self._reader.list_summaries(**since)
        if deployments:
            serving = self._find_serving_revision(deployments[0]["serviceDeploymentArn"], running)
        else:  # the last deployment is too old for ECS to list
            serving = next((name for name, entry in running.items() if _is_primary(entry)), "")
        deployment_by_id = {
            build_task_set_id(entry["targetServiceRevisionArn"]): entry for entry in deployments
        }
        return [
            _build_task_set(
                task_set_id,
                running.get(task_set_id, {}),
                deployment_by_id.get(task_set_id, {}),
                serving,
            )
            for task_set_id in dict.fromkeys(filter(None, [*running, *deployment_by_id, serving]))
        ]

    def _find_serving_revision(
        self, newest_arn: str, running: Mapping[str, Mapping[str, Any]]
    ) -> str:
        """Return the task set ID of the revision that serves production traffic.

        That's the newest deployment's target once it has all the traffic. Before then, and in a
        rollback, it's the previous revision or, if ECS lists none, any other revision with running
        tasks.
        """
        details = next(self._reader.describe_all([newest_arn]), None)
        if details is None:
            return ""
        target = details["targetServiceRevision"]
        sources = details.get("sourceServiceRevisions") or ()
        target_id = build_task_set_id(target["arn"])
        if _has_all_traffic(details, running.get(target_id, {})):
            return target_id
        rollback_id = build_task_set_id(
            (details.get("rollback") or {}).get("serviceRevisionArn") or ""
        )
        if rollback_id in running:
            return rollback_id
        if not sources:
            others = (
                name
                for name, task_set in running.items()
                if name != target_id and _has_running_tasks(task_set)
            )
            return next(others, target_id)
        return build_task_set_id(max(sources, key=_rank_by_traffic)["arn"])


def _has_all_traffic(details: Mapping[str, Any], target: Mapping[str, Any]) -> bool:
    """Return whether the deployment's new revision receives all production traffic.

    In a rollback, the reported weight may be stale, so it's ignored. A failed rollback may not have
    moved the traffic, so the weight then counts as long as the new tasks run.
    """
    status = details["status"]
    if status in _ROLLBACK_STATUSES or (
        status == "ROLLBACK_FAILED" and not _has_running_tasks(target)
    ):
        return False
    weight = details["targetServiceRevision"].get("requestedProductionTrafficWeight")
    return status == _SUCCESSFUL or float(weight or 0) >= 100


def _rank_by_traffic(source: Mapping[str, Any]) -> tuple[float, int]:
    """Return a revision's sort key: its traffic weight, then its number of running tasks.

    The task count breaks ties, because ECS may also list a revision without tasks at full weight.
    """
    weight = float(source.get("requestedProductionTrafficWeight") or 0)
    return weight, int(source.get("runningTaskCount") or 0)


def _has_running_tasks(task_set: Mapping[str, Any]) -> bool:
    """Return whether a task set or ECS deployment has any running tasks."""
    return int(task_set.get("runningCount") or 0) > 0


def _is_primary(task_set: Mapping[str, Any]) -> bool:
    """Return whether ECS lists this task set or deployment as the service's primary one."""
    return task_set.get("status") == "PRIMARY"


def build_task_set_id(revision_arn: str) -> str:
    """Return the ``startedBy`` value of a service revision's tasks, which we use as its task set
    ID."""
    return f"ecs-svc/{arn_suffix(revision_arn)}"


def _build_task_set(
    task_set_id: str, revision: Mapping[str, Any], deployment: Mapping[str, Any], serving_id: str
) -> dict[str, Any]:
    """Describe a service revision in the format of an ECS task set."""
    # ``revision`` is an entry of either ``deployments`` or ``taskSets``, whose keys differ.
    desired = int(revision.get("desiredCount") or revision.get("computedDesiredCount") or 0)
    running = int(revision.get("runningCount") or 0)
    secondary_status = "ACTIVE" if desired else "DRAINING"
    steady = running == desired and not revision.get("pendingCount")
    return {
        **{key: value for key, value in revision.items() if key != "status"},
        "id": task_set_id,
        "status": "PRIMARY" if task_set_id == serving_id else secondary_status,
        "externalId": get_deployment_id(deployment) if deployment else "",
        "createdAt": revision.get("createdAt") or deployment.get("createdAt"),
        "stabilityStatus": "STEADY_STATE" if steady else "STABILIZING",
    }
