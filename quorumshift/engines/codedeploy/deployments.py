"""Reads and stops CodeDeploy's deployments, and sends the results of their hooks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import chunks, code, every
from quorumshift.domain.deployment.marks import Mark, mark_for, read_mark
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    EndedBy,
    Progress,
    StageStatus,
    Traffic,
)
from quorumshift.domain.deployment.serving import Deployed
from quorumshift.domain.errors import MissingResource
from quorumshift.ports.deployments import OwnDeployment

ACTIVE = ("Created", "Queued", "InProgress", "Baking", "Ready")
"""CodeDeploy's statuses of a deployment that has not ended."""
_AT_ONCE = 25
"""The most deployments that one call of BatchGetDeployments takes."""
_ENDS = {
    "Succeeded": Progress.SUCCEEDED,
    "Failed": Progress.FAILED,
    "Stopped": Progress.STOPPED,
}
_STAGES = {
    "Pending": StageStatus.PENDING,
    "InProgress": StageStatus.RUNNING,
    "Succeeded": StageStatus.DONE,
    "Failed": StageStatus.FAILED,
    "Skipped": StageStatus.SKIPPED,
    "Unknown": StageStatus.PENDING,
}
_CODES = {
    "ALARM_ACTIVE": EndedBy.ALARM,
    "MANUAL_STOP": EndedBy.REQUEST,
    "HOOK_EXECUTION_FAILURE": EndedBy.CHECK,
}
_PAST = frozenset(
    {
        "LifecycleEventAlreadyCompletedException",
        "DeploymentAlreadyCompletedException",
        # The deployment was rolled back, and the invocation is gone with it.
        "InvalidLifecycleEventHookExecutionIdException",
    }
)


class MarkedDeployments:
    """Lists deployments as CodeDeploy describes them (``deploymentInfo``)."""

    def __init__(self, codedeploy: Any, application: str, group: str) -> None:
        self._codedeploy = codedeploy
        self.group: dict[str, Any] = {"applicationName": application, "deploymentGroupName": group}

    def active(self) -> Iterator[dict[str, Any]]:
        """The deployments that have not ended, whoever started them."""
        return self._listed(includeOnlyStatuses=list(ACTIVE))

    def succeeded(self) -> Iterator[tuple[dict[str, Any], Mark]]:
        """Our deployments that succeeded."""
        return _ours(self._listed(includeOnlyStatuses=["Succeeded"]))

    def ours(self, since: str) -> Iterator[tuple[dict[str, Any], Mark]]:
        """The deployments that our executions started after ``since`` (ISO 8601)."""
        return _ours(self._listed(createTimeRange={"start": since}))

    def find(self, execution: str, since: str) -> str | None:
        """The id of the deployment that this execution (its mark) started after ``since``."""
        return started_by(execution, self._listed(createTimeRange={"start": since}))

    def described(self, ids: Sequence[str]) -> Iterator[dict[str, Any]]:
        """Describe these deployments."""
        for some in chunks(ids, _AT_ONCE):
            yield from self._codedeploy.batch_get_deployments(deploymentIds=some)["deploymentsInfo"]

    def _listed(self, **which: Any) -> Iterator[dict[str, Any]]:
        given = {**self.group, **which}
        listed = every(self._codedeploy.list_deployments, "deployments", optional=True, **given)
        return self.described(list(listed))


def started_by(execution: str, some: Iterable[dict[str, Any]]) -> str | None:
    """The id of the deployment among ``some`` that this execution started."""
    for one in some:
        mark = read_mark(one.get("description"))
        if mark is not None and mark.execution == execution:
            return str(one["deploymentId"])
    return None


def _ours(some: Iterable[dict[str, Any]]) -> Iterator[tuple[dict[str, Any], Mark]]:
    """Keep the deployments with a mark, except the rollbacks that CodeDeploy started itself."""
    for one in some:
        mark = read_mark(one.get("description"))
        if mark and not (one.get("rollbackInfo") or {}).get("rollbackTriggeringDeploymentId"):
            yield one, mark


class CodeDeployDeployments:
    """Implements ``ports.Deployments`` for one deployment group."""

    def __init__(self, codedeploy: Any, application: str, group: str, target: str) -> None:
        """``target``: ``cluster:service``, which is the id of a deployment's only target."""
        self._codedeploy = codedeploy
        self._marked = MarkedDeployments(codedeploy, application, group)
        self._target = target

    def describe(self, deployment: str) -> Deployment:
        """Read the deployment and its only target."""
        brief = self.brief(deployment)
        target = self._read_target(deployment)
        return replace(
            brief,
            stages=tuple(_stage(event) for event in target.get("lifecycleEvents") or []),
            traffic=_traffic(target.get("taskSetsInfo") or []),
        )

    def brief(self, deployment: str) -> Deployment:
        """Read the deployment without its target."""
        try:
            info = self._codedeploy.get_deployment(deploymentId=deployment)["deploymentInfo"]
        except ClientError as error:
            if code(error) == "DeploymentDoesNotExistException":
                raise MissingResource(
                    f"CodeDeploy deployment {deployment} was not found (history is kept for 90 "
                    "days)"
                ) from error
            raise
        progress = _ENDS.get(str(info.get("status")), Progress.RUNNING)
        error_info = info.get("errorInformation") or {}
        undo = info.get("rollbackInfo") or {}
        override = info.get("overrideAlarmConfiguration") or {}
        mark = read_mark(info.get("description"))
        irreversible = mark is not None and mark.irreversible
        ignored = mark.ignored_alarm_ids if mark else ()
        return Deployment(
            id=deployment,
            progress=progress,
            ended_by=_ended_by(progress, str(error_info.get("code") or "")),
            message=_error_text(error_info),
            undone_by=undo.get("rollbackDeploymentId") or None,
            undoes=undo.get("rollbackTriggeringDeploymentId") or None,
            revision=mark.revision if mark else None,
            ignores_alarms=override.get("enabled") is False and not (irreversible or ignored),
            ignored_alarm_ids=ignored,
            allows_degraded=mark is not None and mark.allows_degraded,
            irreversible=irreversible,
            approve=mark.approve if mark else (),
            unread=mark.unread if mark else (),
        )

    def stop(self, deployment: str) -> None:
        """Stop the deployment and let CodeDeploy roll it back."""
        try:
            self._codedeploy.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)
        except ClientError as error:
            if code(error) != "DeploymentAlreadyCompletedException":
                raise

    def active(self) -> str | None:
        """The group's deployment that has not ended, whoever started it."""
        return next((str(one["deploymentId"]) for one in self._marked.active()), None)

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment that this execution started, even if it has ended."""
        return self._marked.find(mark_for(execution, "none:0").execution, since)

    def ended_well(self) -> tuple[Deployed, ...]:
        """The deployments of our executions that succeeded, newest first."""
        found = sorted(
            self._marked.succeeded(),
            key=lambda one: one[0]["createTime"],  # CodeDeploy documents no order
            reverse=True,
        )
        return tuple(
            Deployed(mark.revision, mark.over, mark.irreversible, mark.was) for _, mark in found
        )

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last deployment that one of our executions started."""
        found = max(self._marked.ours(since), key=lambda one: one[0]["createTime"], default=None)
        return OwnDeployment(str(found[0]["deploymentId"]), found[1].execution) if found else None

    def _read_target(self, deployment: str) -> dict[str, Any]:
        try:
            found = self._codedeploy.get_deployment_target(
                deploymentId=deployment, targetId=self._target
            )
        except ClientError as error:
            if code(error) in (
                "DeploymentNotStartedException",
                "DeploymentTargetDoesNotExistException",
                "InvalidDeploymentTargetIdException",
            ):
                return {}  # just created: CodeDeploy has not read the service yet
            raise
        return dict(found["deploymentTarget"].get("ecsTarget") or {})


def _stage(event: dict[str, Any]) -> DeploymentStage:
    diagnostics = event.get("diagnostics") or {}
    status = _STAGES.get(str(event.get("status")), StageStatus.PENDING)
    failed = status is StageStatus.FAILED
    return DeploymentStage(
        str(event["lifecycleEventName"]),
        status,
        str(diagnostics.get("message") or diagnostics.get("errorCode") or "") if failed else "",
    )


def _traffic(task_sets: list[dict[str, Any]]) -> Traffic | None:
    weights = {
        str(one.get("taskSetLabel")).lower(): float(one.get("trafficWeight") or 0)
        for one in task_sets
    }
    if "blue" not in weights and "green" not in weights:
        return None
    return Traffic(weights.get("blue", 0.0), weights.get("green", 0.0))


def _ended_by(progress: Progress, error: str) -> EndedBy:
    if progress in (Progress.RUNNING, Progress.SUCCEEDED):
        return EndedBy.NOTHING
    if error in _CODES:
        return _CODES[error]
    by_hand = progress is Progress.STOPPED and not error
    return EndedBy.REQUEST if by_hand else EndedBy.ENGINE


def _error_text(error: dict[str, Any]) -> str:
    if not error:
        return ""
    return f"{error.get('message') or 'no message'} ({error.get('code') or 'no code'})"


class CodeDeployAnswers:
    """Implements ``ports.HookAnswers``."""

    def __init__(self, codedeploy: Any) -> None:
        self._codedeploy = codedeploy

    def answer(self, deployment: str, invocation: str, succeeded: bool) -> None:
        """Pass or fail an invocation. One that has a result already, or is gone, is no error."""
        try:
            self._codedeploy.put_lifecycle_event_hook_execution_status(
                deploymentId=deployment,
                lifecycleEventHookExecutionId=invocation,
                status="Succeeded" if succeeded else "Failed",
            )
        except ClientError as error:
            if code(error) not in _PAST:
                raise
