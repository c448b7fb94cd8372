"""Reads and stops CodeDeploy's deployments, and sends the results of their hooks."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, chunks, paginate
from quorumshift.domain.deployment.metadata import (
    DeploymentMetadata,
    build_metadata,
    parse_metadata,
)
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    EndedBy,
    StageStatus,
    TargetGroups,
    Traffic,
)
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.errors import MissingResource
from quorumshift.ports.deployments import OwnDeployment

ACTIVE = ("Created", "Queued", "InProgress", "Baking", "Ready")
"""CodeDeploy's statuses of a deployment that has not ended."""
_ANY_REVISION = "none:0"
"""A placeholder, for building metadata of which only the execution's key is used."""
_BATCH_SIZE = 25
"""The most deployments that one call of BatchGetDeployments takes."""
_FINAL_STATUSES = {
    "Succeeded": DeploymentStatus.SUCCEEDED,
    "Failed": DeploymentStatus.FAILED,
    "Stopped": DeploymentStatus.STOPPED,
}
_STAGES = {
    "Pending": StageStatus.PENDING,
    "InProgress": StageStatus.RUNNING,
    "Succeeded": StageStatus.DONE,
    "Failed": StageStatus.FAILED,
    "Skipped": StageStatus.SKIPPED,
    "Unknown": StageStatus.PENDING,
}
_CAUSE_BY_ERROR_CODE = {
    "ALARM_ACTIVE": EndedBy.ALARM,
    "MANUAL_STOP": EndedBy.REQUEST,
    "HOOK_EXECUTION_FAILURE": EndedBy.CHECK,
}
_ALREADY_ENDED_ERRORS = frozenset(
    {
        "LifecycleEventAlreadyCompletedException",
        "DeploymentAlreadyCompletedException",
        # The deployment was rolled back, and the invocation is gone with it.
        "InvalidLifecycleEventHookExecutionIdException",
    }
)


class DeploymentFinder:
    """Finds deployments by the metadata that our executions add to their descriptions.

    Deployments are returned in CodeDeploy's ``deploymentInfo`` format.
    """

    def __init__(self, codedeploy: Any, application: str, group: str) -> None:
        self._codedeploy = codedeploy
        self.group: dict[str, Any] = {"applicationName": application, "deploymentGroupName": group}

    def list_active(self) -> Iterator[dict[str, Any]]:
        """List the deployments that haven't ended, whoever started them."""
        return self._list_deployments(includeOnlyStatuses=list(ACTIVE))

    def list_succeeded_or_stopped(self) -> Iterator[tuple[dict[str, Any], DeploymentMetadata]]:
        """List quorumshift's successful and stopped deployments, each with its metadata."""
        return _filter_ours(self._list_deployments(includeOnlyStatuses=["Succeeded", "Stopped"]))

    def list_ours(self, since: str) -> Iterator[tuple[dict[str, Any], DeploymentMetadata]]:
        """List the deployments that quorumshift started after ``since`` (ISO 8601), each with its
        metadata."""
        return _filter_ours(self._list_deployments(createTimeRange={"start": since}))

    def find(self, execution: str, since: str) -> str | None:
        """Return the ID of the deployment that ``execution`` started after ``since``, if any."""
        return find_started_by(execution, self._list_deployments(createTimeRange={"start": since}))

    def describe_all(self, ids: Sequence[str]) -> Iterator[dict[str, Any]]:
        """Yield the ``deploymentInfo`` for each ID, fetching them in batches."""
        for batch in chunks(ids, _BATCH_SIZE):
            response = self._codedeploy.batch_get_deployments(deploymentIds=batch)
            yield from response["deploymentsInfo"]

    def _list_deployments(self, **filters: Any) -> Iterator[dict[str, Any]]:
        """List and describe the group's deployments that match these ListDeployments filters."""
        arguments = {**self.group, **filters}
        # ``optional`` allows an empty page to omit the ``deployments`` key.
        ids = paginate(self._codedeploy.list_deployments, "deployments", optional=True, **arguments)
        return self.describe_all(list(ids))


def find_started_by(execution: str, deployments: Iterable[dict[str, Any]]) -> str | None:
    """Return the ID of the deployment whose metadata names this execution, if any."""
    for deployment in deployments:
        metadata = parse_metadata(deployment.get("description"))
        if metadata is not None and metadata.execution == execution:
            return str(deployment["deploymentId"])
    return None


def _filter_ours(
    deployments: Iterable[dict[str, Any]],
) -> Iterator[tuple[dict[str, Any], DeploymentMetadata]]:
    """Yield quorumshift's deployments with their metadata, skipping CodeDeploy's rollbacks."""
    for deployment in deployments:
        metadata = parse_metadata(deployment.get("description"))
        rollback_info = deployment.get("rollbackInfo") or {}
        if metadata and not rollback_info.get("rollbackTriggeringDeploymentId"):
            yield deployment, metadata


class CodeDeployDeployments:
    """Implements ``ports.Deployments`` and ``ports.TargetGroupReader`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        application: str,
        group: str,
        target: str,
        find_primary: Callable[[], str],
    ) -> None:
        """``target`` is the ID of a deployment's only target, in the form ``cluster:service``.
        ``find_primary`` returns the ID of the deployment that created the primary task set."""
        self._find_primary = find_primary
        self._codedeploy = codedeploy
        self._finder = DeploymentFinder(codedeploy, application, group)
        self._target = target

    def describe(self, deployment: str) -> Deployment:
        """Read the deployment, including its lifecycle stages and traffic weights."""
        brief = self.describe_briefly(deployment)
        target = self._read_target(deployment)
        return replace(
            brief,
            stages=tuple(_parse_stage(event) for event in target.get("lifecycleEvents") or []),
            traffic=_parse_traffic(target.get("taskSetsInfo") or []),
        )

    def describe_briefly(self, deployment: str) -> Deployment:
        """Read the deployment's status and options in one call, without its stages or traffic
        weights.

        The request's options come from the metadata that quorumshift appends to the description.
        """
        try:
            info = self._codedeploy.get_deployment(deploymentId=deployment)["deploymentInfo"]
        except ClientError as error:
            if aws_error_code(error) == "DeploymentDoesNotExistException":
                raise MissingResource(
                    f"CodeDeploy deployment {deployment} was not found (history is kept for 90 "
                    "days)"
                ) from error
            raise
        progress = _FINAL_STATUSES.get(str(info.get("status")), DeploymentStatus.RUNNING)
        error_info = info.get("errorInformation") or {}
        rollback_info = info.get("rollbackInfo") or {}
        override = info.get("overrideAlarmConfiguration") or {}
        metadata = parse_metadata(info.get("description"))
        irreversible = metadata is not None and metadata.irreversible
        ignored = metadata.ignored_alarm_ids if metadata else ()
        return Deployment(
            id=deployment,
            progress=progress,
            ended_by=_classify_end(progress, str(error_info.get("code") or "")),
            message=_format_error(error_info),
            undone_by=rollback_info.get("rollbackDeploymentId") or None,
            undoes=rollback_info.get("rollbackTriggeringDeploymentId") or None,
            revision=metadata.revision if metadata else None,
            # CodeDeploy's own alarms are always off, so the metadata says whether our poll watches.
            ignores_alarms=override.get("enabled") is False and not (irreversible or ignored),
            ignored_alarm_ids=ignored,
            allows_degraded=metadata is not None and metadata.allows_degraded,
            starts_empty=metadata is not None and metadata.starts_empty,
            is_urgent=metadata is not None and metadata.is_urgent,
            is_rollback=metadata is not None and metadata.is_rollback,
            accepts_data_loss=metadata is not None and metadata.accepts_data_loss,
            irreversible=irreversible,
            approve=metadata.approve if metadata else (),
            unread=metadata.unread if metadata else (),  # options that this release doesn't know
        )

    def read_target_groups(self, deployment: str) -> TargetGroups:
        """Read the target groups of the original (blue) and the replacement (green) task set."""
        names = {
            str(task_set.get("taskSetLabel")).lower(): (task_set.get("targetGroup") or {}).get(
                "name"
            )
            for task_set in self._read_target(deployment).get("taskSetsInfo") or ()
        }
        return TargetGroups(old=names.get("blue") or "", new=names.get("green") or "")

    def stop(self, deployment: str) -> None:
        """Stop the deployment and let CodeDeploy roll it back."""
        try:
            self._codedeploy.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)
        except ClientError as error:
            if aws_error_code(error) != "DeploymentAlreadyCompletedException":
                raise

    def active(self) -> str | None:
        """Return the ID of the group's deployment in progress, whoever started it, or ``None``."""
        return next(
            (str(deployment["deploymentId"]) for deployment in self._finder.list_active()), None
        )

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """Return the ID of the deployment that this execution started, even if it has ended, or
        ``None``."""
        # Metadata identifies an execution by a hash of its ARN.
        return self._finder.find(build_metadata(execution, _ANY_REVISION).execution, since)

    def list_successful(self) -> tuple[SuccessfulDeployment, ...]:
        """Return the successful deployments that quorumshift started, newest first.

        A deployment that was stopped without a rollback counts while its tasks are the primary task
        set, so that ``rollback`` can undo it.
        """
        ended = [
            (info, metadata)
            for info, metadata in self._finder.list_succeeded_or_stopped()
            if info["status"] == "Succeeded"
            or not (info.get("rollbackInfo") or {}).get("rollbackDeploymentId")
        ]
        stopped = {info["deploymentId"] for info, _ in ended if info["status"] == "Stopped"}
        if stopped:
            stopped.discard(self._find_primary())
        succeeded = sorted(
            ((info, metadata) for info, metadata in ended if info["deploymentId"] not in stopped),
            key=lambda pair: pair[0]["createTime"],  # CodeDeploy documents no order
            reverse=True,
        )
        return tuple(
            SuccessfulDeployment(
                metadata.revision,
                metadata.previous_revision,
                metadata.irreversible,
                metadata.previous_digest,
            )
            for _, metadata in succeeded
        )

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """Return the latest deployment that quorumshift started after ``since``, or ``None``."""
        newest = max(
            self._finder.list_ours(since), key=lambda pair: pair[0]["createTime"], default=None
        )
        if newest is None:
            return None
        info, metadata = newest
        return OwnDeployment(str(info["deploymentId"]), metadata.execution)

    def _read_target(self, deployment: str) -> dict[str, Any]:
        """Return the deployment's ``ecsTarget``, or an empty dictionary if it has none yet."""
        try:
            response = self._codedeploy.get_deployment_target(
                deploymentId=deployment, targetId=self._target
            )
        except ClientError as error:
            if aws_error_code(error) in (
                "DeploymentNotStartedException",
                "DeploymentTargetDoesNotExistException",
                "InvalidDeploymentTargetIdException",
            ):
                return {}  # just created: CodeDeploy has not read the service yet
            raise
        return dict(response["deploymentTarget"].get("ecsTarget") or {})


def _parse_stage(event: dict[str, Any]) -> DeploymentStage:
    """Convert a CodeDeploy lifecycle event to a stage, with its error message if it failed."""
    diagnostics = event.get("diagnostics") or {}
    status = _STAGES.get(str(event.get("status")), StageStatus.PENDING)
    failed = status is StageStatus.FAILED
    return DeploymentStage(
        str(event["lifecycleEventName"]),
        status,
        str(diagnostics.get("message") or diagnostics.get("errorCode") or "") if failed else "",
    )


def _parse_traffic(task_sets: list[dict[str, Any]]) -> Traffic | None:
    """Return blue's and green's traffic weights, or ``None`` if neither task set is listed."""
    weights = {
        str(task_set.get("taskSetLabel")).lower(): float(task_set.get("trafficWeight") or 0)
        for task_set in task_sets
    }
    if "blue" not in weights and "green" not in weights:
        return None
    return Traffic(weights.get("blue", 0.0), weights.get("green", 0.0))


def _classify_end(progress: DeploymentStatus, error_code: str) -> EndedBy:
    """Work out what ended an unsuccessful deployment: an alarm, a hook, a stop request or
    CodeDeploy."""
    if progress in (DeploymentStatus.RUNNING, DeploymentStatus.SUCCEEDED):
        return EndedBy.NOTHING
    if error_code in _CAUSE_BY_ERROR_CODE:
        return _CAUSE_BY_ERROR_CODE[error_code]
    stopped_manually = progress is DeploymentStatus.STOPPED and not error_code
    return EndedBy.REQUEST if stopped_manually else EndedBy.ENGINE


def _format_error(error: dict[str, Any]) -> str:
    """Format CodeDeploy's ``errorInformation`` as "message (code)", or return an empty string."""
    if not error:
        return ""
    return f"{error.get('message') or 'no message'} ({error.get('code') or 'no code'})"


class CodeDeployAnswers:
    """Implements ``ports.HookAnswers``."""

    def __init__(self, codedeploy: Any) -> None:
        self._codedeploy = codedeploy

    def answer(self, deployment: str, invocation: str, succeeded: bool) -> None:
        """Send a hook's result to CodeDeploy. It's not an error if the hook or deployment has
        already ended."""
        try:
            self._codedeploy.put_lifecycle_event_hook_execution_status(
                deploymentId=deployment,
                lifecycleEventHookExecutionId=invocation,
                status="Succeeded" if succeeded else "Failed",
            )
        except ClientError as error:
            if aws_error_code(error) not in _ALREADY_ENDED_ERRORS:
                raise
