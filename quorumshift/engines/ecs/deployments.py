"""Reads and stops ECS's own deployments, and reads their alarms.

ECS rolls back within the same deployment, whereas CodeDeploy starts another one. To hide that
difference from the callers, this module presents the rollback of ``X`` as a deployment named
``X-rollback``.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.alarms import AlarmConfiguration, read_alarm_states
from quorumshift.adapters.aws.client import EcsClient, aws_error_code
from quorumshift.domain.deployment.alarm_versions import mentions
from quorumshift.domain.deployment.metadata import DeploymentMetadata, build_metadata
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    DeploymentStatus,
    EndedBy,
    Traffic,
)
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.deployment.strategy import BAKE_TIME, CLEAN_UP, SHIFT, infer_stage_statuses
from quorumshift.domain.errors import MissingResource
from quorumshift.engines.ecs.listing import (
    ACTIVE,
    ROLLING_BACK,
    ListedDeployments,
    LoggedDetails,
    build_task_set_id,
    get_deployment_id,
)
from quorumshift.ports.deployments import OwnDeployment

_ANY_REVISION = "none:0"
"""A placeholder, for building metadata of which only the execution's key is used."""
_ROLLBACK_SUFFIX = "-rollback"
_RUNNING_STATUSES = ("PENDING", "IN_PROGRESS")
_STOPPED_STATUSES = ("STOP_REQUESTED", "STOPPED")
_SUCCESSFUL = "SUCCESSFUL"
_ROLLBACK_RESULTS = {
    "ROLLBACK_SUCCESSFUL": DeploymentStatus.SUCCEEDED,
    "ROLLBACK_FAILED": DeploymentStatus.FAILED,
}
_CONFIGURATION = "deploymentConfiguration"
_TOO_LATE_ERROR = "ConflictException"
"""StopServiceDeployment's error once a deployment has ended or stops blue (API reference)."""


def build_rollback_id(deployment: str) -> str:
    """Return the ID under which we report a deployment's rollback. ECS gives it no ID of its
    own."""
    return deployment + _ROLLBACK_SUFFIX


def split_rollback_id(deployment: str) -> tuple[str, bool]:
    """Return the ID without its ``-rollback`` suffix, and whether it had that suffix."""
    return deployment.removesuffix(_ROLLBACK_SUFFIX), deployment.endswith(_ROLLBACK_SUFFIX)


def has_rollback(details: Mapping[str, Any]) -> bool:
    """Whether the deployment is being, or was, rolled back."""
    return str(details["status"]).startswith("ROLLBACK_")


def is_replaced(details: Mapping[str, Any]) -> bool:
    """Whether a later deployment has stopped this one."""
    return details["status"] in _STOPPED_STATUSES


def parse_deployment(details: Mapping[str, Any], metadata: DeploymentMetadata | None) -> Deployment:
    """Convert an entry from DescribeServiceDeployments to a ``Deployment``.

    ``metadata`` holds the request's options if quorumshift started the deployment.
    """
    status, traffic = str(details["status"]), _parse_traffic(details)
    stage = _normalize_stage(str(details.get("lifecycleStage") or ""), traffic)
    is_running = status in _RUNNING_STATUSES
    ended_by = EndedBy.NOTHING if is_running or status == _SUCCESSFUL else _classify_end(details)
    alarms = (details.get("deploymentConfiguration") or {}).get("alarms") or {}
    irreversible = metadata is not None and metadata.irreversible
    ignored = metadata.ignored_alarm_ids if metadata else ()
    return Deployment(
        id=get_deployment_id(details),
        progress=_parse_progress(status, ended_by),
        stages=infer_stage_statuses(CLEAN_UP if status == _SUCCESSFUL else stage)
        if is_running or status == _SUCCESSFUL
        else (),
        traffic=traffic,
        ended_by=ended_by,
        message="" if ended_by is EndedBy.NOTHING else _get_end_reason(details),
        undone_by=build_rollback_id(get_deployment_id(details)) if has_rollback(details) else None,
        revision=metadata.revision if metadata else None,
        # We also disable ECS's alarms in the last two cases, but our poll still watches them.
        ignores_alarms=metadata is not None
        and alarms.get("enable") is False
        and not (irreversible or ignored),
        ignored_alarm_ids=ignored,
        allows_degraded=metadata is not None and metadata.allows_degraded,
        starts_empty=metadata is not None and metadata.starts_empty,
        is_urgent=metadata is not None and metadata.is_urgent,
        is_rollback=metadata is not None and metadata.is_rollback,
        accepts_data_loss=metadata is not None and metadata.accepts_data_loss,
        irreversible=irreversible,
        approve=metadata.approve if metadata else (),
        unread=metadata.unread if metadata else (),  # options that this release doesn't know
        creates_service=not details.get("sourceServiceRevisions"),
        unstoppable=is_running and stage == CLEAN_UP,  # ECS is already stopping blue
    )


def parse_rollback(details: Mapping[str, Any]) -> Deployment:
    """Represent an ECS deployment's rollback as a separate ``Deployment``.

    ECS's ``statusReason`` says why the rollback failed, and ``rollback.reason`` only why it began.
    """
    progress = _ROLLBACK_RESULTS.get(str(details["status"]), DeploymentStatus.RUNNING)
    failed = progress is DeploymentStatus.FAILED
    return Deployment(
        id=build_rollback_id(get_deployment_id(details)),
        progress=progress,
        traffic=_parse_traffic(details),
        ended_by=EndedBy.ENGINE if failed else EndedBy.NOTHING,
        message=str(details.get("statusReason") or _get_end_reason(details)) if failed else "",
        undoes=get_deployment_id(details),
    )


def _normalize_stage(reported: str, traffic: Traffic | None) -> str:
    """Return ECS's lifecycle stage, counting a pause between traffic steps as part of the shift.

    AWS documents no stage for that pause, and its guide calls it a bake time too.
    """
    between_steps = reported == BAKE_TIME and traffic is not None and traffic.blue > 0
    return SHIFT if between_steps else reported


def _parse_progress(status: str, ended_by: EndedBy) -> DeploymentStatus:
    """Map ECS's status to ours. An unknown status counts as running."""
    if status == _SUCCESSFUL:
        return DeploymentStatus.SUCCEEDED
    if status.startswith("ROLLBACK_"):
        return DeploymentStatus.STOPPED if ended_by is EndedBy.REQUEST else DeploymentStatus.FAILED
    return DeploymentStatus.STOPPED if status in _STOPPED_STATUSES else DeploymentStatus.RUNNING


def _classify_end(details: Mapping[str, Any]) -> EndedBy:
    """Work out what ended an unsuccessful deployment: an alarm, a hook, a stop request or ECS.

    Except for alarms, ECS reports this only as text. That text also calls ECS's own load balancer
    update a lifecycle hook.
    """
    if (details.get("alarms") or {}).get("triggeredAlarmNames"):
        return EndedBy.ALARM
    reason = _get_end_reason(details).lower()
    if "lifecycle hook" in reason and "elasticloadbalancing:" not in reason:
        return EndedBy.CHECK
    stopped_manually = str(details["status"]) == "ROLLBACK_REQUESTED" or "by user" in reason
    return EndedBy.REQUEST if stopped_manually else EndedBy.ENGINE


def _get_end_reason(details: Mapping[str, Any]) -> str:
    """Return ECS's explanation of why the deployment was rolled back or stopped, with the
    names of any alarms that caused it."""
    rollback_info = details.get("rollback") or {}
    reason = str(
        rollback_info.get("reason") or details.get("statusReason") or "ECS reported no reason"
    )
    alarms = (details.get("alarms") or {}).get("triggeredAlarmNames") or ()
    unnamed = [name for name in alarms if not mentions(reason, name)]
    return f"{reason} Alarms: {', '.join(unnamed)}" if unnamed else reason


def _parse_traffic(details: Mapping[str, Any]) -> Traffic | None:
    """Return blue's and green's percentages of the production traffic, or ``None`` if ECS reports
    none."""
    green = (details.get("targetServiceRevision") or {}).get("requestedProductionTrafficWeight")
    if green and details["status"] == "ROLLBACK_SUCCESSFUL":
        green = 0  # ECS may still show the weight from before
    return None if green is None else Traffic(100.0 - float(green), float(green))


class ServiceDeployments:
    """Implements ``ports.Deployments`` for one service under the ECS controller."""

    def __init__(
        self,
        ecs: EcsClient,
        cluster: str,
        service: str,
        logged: LoggedDetails,
        *,
        moved: bool = False,
    ) -> None:
        """Set ``moved`` for a service migrated from CodeDeploy, whose first ECS deployment doesn't
        create it."""
        self._ecs = ecs
        self._moved_from_codedeploy = moved
        self._reader = ListedDeployments(ecs, cluster, service, logged)

    def describe(self, deployment: str) -> Deployment:
        """Read a deployment or, for an ID that ends in ``-rollback``, its rollback.

        If a later deployment stopped this one, the result includes that deployment's ID.
        """
        ecs_id, is_rollback = split_rollback_id(deployment)
        details = next(self._reader.describe_all([self._reader.build_arn(ecs_id)]), None)
        if details is None:
            raise MissingResource(
                f"ECS service deployment {ecs_id} was not found (history is kept for 90 days)"
            )
        if is_rollback:
            return parse_rollback(details)
        parsed = parse_deployment(
            self._fill_in_alarms(details), self._reader.read_metadata(details)
        )
        if parsed.creates_service and (
            self._moved_from_codedeploy or self._is_other_revision_running(details)
        ):
            parsed = replace(parsed, creates_service=False)
        if not is_replaced(details):
            return parsed
        later = self._reader.list_summaries(createdAt={"after": details["createdAt"]})
        later_ids = [
            get_deployment_id(summary) for summary in later if get_deployment_id(summary) != ecs_id
        ]
        # The list is newest first, so its last entry came directly after this deployment.
        return replace(parsed, replaced_by=later_ids[-1] if later_ids else None)

    def _fill_in_alarms(self, details: Mapping[str, Any]) -> Mapping[str, Any]:
        """Copy the service's alarm settings into an active deployment's details, if ECS omitted
        them."""
        reported = details.get(_CONFIGURATION) or {}
        if "alarms" in reported or details["status"] not in ACTIVE:
            return details
        alarms = (self._reader.describe_service().get(_CONFIGURATION) or {}).get("alarms")
        return {**details, _CONFIGURATION: {**reported, "alarms": alarms}}

    def _is_other_revision_running(self, details: Mapping[str, Any]) -> bool:
        """Return whether the service runs tasks of a revision other than this deployment's.

        If so, the deployment isn't the service's first, even if it lists no source revision. That
        matters because the hooks skip their checks for a first deployment.
        """
        own_id = build_task_set_id(details["targetServiceRevision"]["arn"])
        service = self._reader.describe_service()
        task_sets = (*(service.get("deployments") or ()), *(service.get("taskSets") or ()))
        return any(
            task_set["id"] != own_id and task_set.get("runningCount") for task_set in task_sets
        )

    def describe_briefly(self, deployment: str) -> Deployment:
        """Read the deployment. With ECS, there's no cheaper call than the full :meth:`describe`."""
        return self.describe(deployment)

    def stop(self, deployment: str) -> None:
        """Have ECS roll the deployment back."""
        arn = self._reader.build_arn(split_rollback_id(deployment)[0])
        try:
            self._ecs.stop_service_deployment(serviceDeploymentArn=arn, stopType="ROLLBACK")
        except ClientError as error:
            if aws_error_code(error) != _TOO_LATE_ERROR:
                raise

    def active(self) -> str | None:
        """Return the ID of the service's deployment or rollback in progress, or ``None``."""
        for summary in self._reader.list_summaries(status=list(ACTIVE)):
            is_rollback = summary["status"] in ROLLING_BACK
            return (
                build_rollback_id(get_deployment_id(summary))
                if is_rollback
                else get_deployment_id(summary)
            )
        return None

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """Return the ID of the deployment that this execution started, even if it has ended, or
        ``None``."""
        execution_key = build_metadata(execution, _ANY_REVISION).execution
        matches = (
            details
            for details, metadata in self._list_ours_since(since)
            if metadata.execution == execution_key
        )
        return next((get_deployment_id(details) for details in matches), None)

    def list_successful(self) -> Iterator[SuccessfulDeployment]:
        """Yield the successful deployments that quorumshift started, newest first."""
        for _, metadata in self._reader.list_ours(status=["SUCCESSFUL"]):
            yield SuccessfulDeployment(
                metadata.revision,
                metadata.previous_revision,
                metadata.irreversible,
                metadata.previous_digest,
            )

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """Return the latest deployment that quorumshift started after ``since``, or ``None``."""
        for details, metadata in self._list_ours_since(since):
            return OwnDeployment(get_deployment_id(details), metadata.execution)
        return None

    def _list_ours_since(self, since: str) -> Iterator[tuple[dict[str, Any], Any]]:
        """List the deployments that quorumshift started after ``since`` with their metadata, newest
        first."""
        return self._reader.list_ours(createdAt={"after": since})


class ServiceAlarms:
    """Implements ``ports.AlarmReader`` for one service under the ECS controller."""

    def __init__(self, ecs: EcsClient, cloudwatch: Any, cluster: str, service: str) -> None:
        self._reader = ListedDeployments(ecs, cluster, service)
        self._cloudwatch = cloudwatch

    def describe(self) -> tuple[Alarm, ...]:
        """Read the current state of the service's deployment alarms from CloudWatch.

        The service's ``enable`` flag is ignored. It only reflects the last deployment, and each of
        ours sets it again.
        """
        configuration = self._reader.describe_service().get("deploymentConfiguration") or {}
        names = tuple((configuration.get("alarms") or {}).get("alarmNames") or ())
        return read_alarm_states(self._cloudwatch, AlarmConfiguration(names, off=False))
