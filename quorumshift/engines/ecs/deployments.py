"""Reads and stops ECS's own deployments, and reads their alarms.

ECS rolls back within the same deployment. CodeDeploy starts another one for that, and so do we in
name: the rollback of ``X`` is the deployment ``X-rollback``. So nothing that decides needs to know
which engine it is.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.alarms import AlarmConfiguration, alarms_of
from quorumshift.adapters.aws.client import code
from quorumshift.domain.deployment.marks import Mark, mark_for
from quorumshift.domain.deployment.progress import Alarm, Deployment, EndedBy, Progress, Traffic
from quorumshift.domain.deployment.serving import Deployed
from quorumshift.domain.deployment.strategy import BAKE_TIME, CLEAN_UP, SHIFT, stages_at
from quorumshift.domain.errors import MissingResource
from quorumshift.engines.ecs.listed import (
    ACTIVE,
    ROLLING_BACK,
    ListedDeployments,
    LoggedDetails,
    id_of,
    started_by,
)
from quorumshift.ports.deployments import OwnDeployment

_BACK = "-rollback"
_RUNS = ("PENDING", "IN_PROGRESS")
_STOPS = ("STOP_REQUESTED", "STOPPED")
_SUCCESSFUL = "SUCCESSFUL"
_ENDS_BACK = {"ROLLBACK_SUCCESSFUL": Progress.SUCCEEDED, "ROLLBACK_FAILED": Progress.FAILED}
_CONFIGURATION = "deploymentConfiguration"
_OVER = "ConflictException"
"""StopServiceDeployment's error once a deployment has ended or stops blue (API reference)."""


def rollback_of(deployment: str) -> str:
    """The id of a deployment's rollback."""
    return deployment + _BACK


def without_rollback(deployment: str) -> tuple[str, bool]:
    """The id of the deployment itself, and whether its rollback was meant."""
    return deployment.removesuffix(_BACK), deployment.endswith(_BACK)


def is_undone(found: Mapping[str, Any]) -> bool:
    """Whether the deployment is being, or was, rolled back."""
    return str(found["status"]).startswith("ROLLBACK_")


def is_replaced(found: Mapping[str, Any]) -> bool:
    """Whether a later deployment has stopped this one."""
    return found["status"] in _STOPS


def deployment_of(found: Mapping[str, Any], mark: Mark | None) -> Deployment:
    """A deployment as DescribeServiceDeployments returns it. ``mark``: of the execution that
    started it."""
    status, traffic = str(found["status"]), _traffic(found)
    stage = _stage(str(found.get("lifecycleStage") or ""), traffic)
    forward = status in _RUNS
    ended_by = EndedBy.NOTHING if forward or status == _SUCCESSFUL else _ended_by(found)
    alarms = (found.get("deploymentConfiguration") or {}).get("alarms") or {}
    irreversible = mark is not None and mark.irreversible
    ignored = mark.ignored_alarm_ids if mark else ()
    return Deployment(
        id=id_of(found),
        progress=_progress(status, ended_by),
        stages=stages_at(CLEAN_UP if status == _SUCCESSFUL else stage)
        if forward or status == _SUCCESSFUL
        else (),
        traffic=traffic,
        ended_by=ended_by,
        message="" if ended_by is EndedBy.NOTHING else _reason(found),
        undone_by=rollback_of(id_of(found)) if is_undone(found) else None,
        revision=mark.revision if mark else None,
        ignores_alarms=mark is not None
        and alarms.get("enable") is False
        and not (irreversible or ignored),
        ignored_alarm_ids=ignored,
        allows_degraded=mark is not None and mark.allows_degraded,
        irreversible=irreversible,
        approve=mark.approve if mark else (),
        unread=mark.unread if mark else (),
        founds=not found.get("sourceServiceRevisions"),
        unstoppable=forward and stage == CLEAN_UP,
    )


def rollback(found: Mapping[str, Any]) -> Deployment:
    """The rollback of a deployment. ``statusReason`` says why it failed, and ``rollback.reason``
    only why it began."""
    progress = _ENDS_BACK.get(str(found["status"]), Progress.RUNNING)
    failed = progress is Progress.FAILED
    return Deployment(
        id=rollback_of(id_of(found)),
        progress=progress,
        traffic=_traffic(found),
        ended_by=EndedBy.ENGINE if failed else EndedBy.NOTHING,
        message=str(found.get("statusReason") or _reason(found)) if failed else "",
        undoes=id_of(found),
    )


def _stage(reported: str, traffic: Traffic | None) -> str:
    """Map ECS's stage to ours. AWS documents no stage for the pause between two traffic steps; its
    guide calls that a bake time too."""
    between_steps = reported == BAKE_TIME and traffic is not None and traffic.blue > 0
    return SHIFT if between_steps else reported


def _progress(status: str, ended_by: EndedBy) -> Progress:
    """Map ECS's status to ours. An unknown status counts as running."""
    if status == _SUCCESSFUL:
        return Progress.SUCCEEDED
    if status.startswith("ROLLBACK_"):
        return Progress.STOPPED if ended_by is EndedBy.REQUEST else Progress.FAILED
    return Progress.STOPPED if status in _STOPS else Progress.RUNNING


def _ended_by(found: Mapping[str, Any]) -> EndedBy:
    """What ended the deployment. ECS has no field for it: it names alarms, and has a sentence for
    everything else. It calls its own shift of the traffic a lifecycle hook too."""
    if (found.get("alarms") or {}).get("triggeredAlarmNames"):
        return EndedBy.ALARM
    reason = _reason(found).lower()
    if "lifecycle hook" in reason and "elasticloadbalancing:" not in reason:
        return EndedBy.CHECK
    by_hand = str(found["status"]) == "ROLLBACK_REQUESTED" or "by user" in reason
    return EndedBy.REQUEST if by_hand else EndedBy.ENGINE


def _reason(found: Mapping[str, Any]) -> str:
    undone = found.get("rollback") or {}
    return str(undone.get("reason") or found.get("statusReason") or "ECS reported no reason")


def _traffic(found: Mapping[str, Any]) -> Traffic | None:
    green = (found.get("targetServiceRevision") or {}).get("requestedProductionTrafficWeight")
    if green and found["status"] == "ROLLBACK_SUCCESSFUL":
        green = 0  # ECS may still show the weight from before
    return None if green is None else Traffic(100.0 - float(green), float(green))


class ServiceDeployments:
    """Implements ``ports.Deployments`` for one service under the ECS controller."""

    def __init__(
        self, ecs: Any, cluster: str, service: str, logged: LoggedDetails, *, moved: bool = False
    ) -> None:
        """``moved``: CodeDeploy deployed the service before, so ECS bootstraps nothing."""
        self._ecs = ecs
        self._moved = moved
        self._listed = ListedDeployments(ecs, cluster, service, logged)

    def describe(self, deployment: str) -> Deployment:
        """Read the deployment, or its rollback."""
        itself, back = without_rollback(deployment)
        found = next(self._listed.described([self._listed.arn(itself)]), None)
        if found is None:
            raise MissingResource(
                f"ECS service deployment {itself} was not found (history is kept for 90 days)"
            )
        if back:
            return rollback(found)
        read = deployment_of(self._with_alarms(found), self._listed.mark(found))
        if read.founds and (self._moved or self._runs_beside(found)):
            read = replace(read, founds=False)
        if not is_replaced(found):
            return read
        later = self._listed.briefs(createdAt={"after": found["createdAt"]})
        next_ones = [id_of(one) for one in later if id_of(one) != itself]
        return replace(read, replaced_by=next_ones[-1] if next_ones else None)

    def _with_alarms(self, found: Mapping[str, Any]) -> Mapping[str, Any]:
        """Add the service's alarms to a running deployment: AWS does not promise to show
        its own."""
        reported = found.get(_CONFIGURATION) or {}
        if "alarms" in reported or found["status"] not in ACTIVE:
            return found
        alarms = (self._listed.service().get(_CONFIGURATION) or {}).get("alarms")
        return {**found, _CONFIGURATION: {**reported, "alarms": alarms}}

    def _runs_beside(self, found: Mapping[str, Any]) -> bool:
        """Whether tasks of another revision run. Then this is not the first deployment, although it
        names nothing that it replaces. The hooks let a first one through, and those tasks would
        stop."""
        own = started_by(found["targetServiceRevision"]["arn"])
        service = self._listed.service()
        running = (*(service.get("deployments") or ()), *(service.get("taskSets") or ()))
        return any(one["id"] != own and one.get("runningCount") for one in running)

    def brief(self, deployment: str) -> Deployment:
        """Like :meth:`describe`: the full description costs no further call."""
        return self.describe(deployment)

    def stop(self, deployment: str) -> None:
        """Have ECS roll the deployment back."""
        arn = self._listed.arn(without_rollback(deployment)[0])
        try:
            self._ecs.stop_service_deployment(serviceDeploymentArn=arn, stopType="ROLLBACK")
        except ClientError as error:
            if code(error) != _OVER:
                raise

    def active(self) -> str | None:
        """The service's deployment that has not ended, or the rollback that has not."""
        for one in self._listed.briefs(status=list(ACTIVE)):
            back = one["status"] in ROLLING_BACK
            return rollback_of(id_of(one)) if back else id_of(one)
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


class ServiceAlarms:
    """Implements ``ports.AlarmReader`` for one service under the ECS controller."""

    def __init__(self, ecs: Any, cloudwatch: Any, cluster: str, service: str) -> None:
        self._listed = ListedDeployments(ecs, cluster, service)
        self._cloudwatch = cloudwatch

    def describe(self) -> tuple[Alarm, ...]:
        """Read all alarms. None counts as off, although the service may say so: that only shows
        whether ECS watches the last deployment, and each of ours sets it anew."""
        has = (self._listed.service().get("deploymentConfiguration") or {}).get("alarms") or {}
        names = tuple(has.get("alarmNames") or ())
        return alarms_of(self._cloudwatch, AlarmConfiguration(names, off=False))
