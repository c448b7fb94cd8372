"""Suspends a service's auto scaling during a deployment, and resumes it afterwards.

A *record* is a tag on the scalable target. It names the deployment, and the scaling activities that
were already suspended before it.
"""

from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.domain.deployment.scaling_suspension import (
    SUSPENSIONS,
    TAG,
    Suspension,
    list_suspended_parts,
    parse_suspensions,
)
from quorumshift.domain.errors import ChangeRefused

_TARGET_TYPE: dict[str, Any] = {
    "ServiceNamespace": "ecs",
    "ScalableDimension": "ecs:service:DesiredCount",
}
_ALL_SUSPENDED = frozenset(SUSPENSIONS)


class ServiceScaling:
    """Implements ``ports.AutoScaling``. A service without automatic scaling is not changed.

    The record is written before scaling is suspended, and removed after it is resumed. After a
    crash between two calls, there is either nothing to do, or a record that says what to do.
    """

    def __init__(self, autoscaling: Any, cluster: str, service: str) -> None:
        self._autoscaling = autoscaling
        self._resource = f"service/{cluster}/{service}"

    def suspend(self, deployment: str) -> bool:
        """Suspend all scaling for this deployment. Returns whether there was any to suspend."""
        target = self._fetch_target()
        if target is None:
            return False
        arn = self._resolve_arn(target)
        current = _get_suspended(target)
        records = self._read_records(arn)
        if not records and current == _ALL_SUSPENDED:
            # Read again: a concurrent resume may have removed its record since the first read.
            current = _get_suspended(self._fetch_target() or target)
        # If there's a record already, it has the original state, and ``current`` is our own doing.
        record = Suspension(
            deployment, next((earlier.before for earlier in records.values()), current)
        )
        if record != records.pop(deployment, None):
            self._write_record(arn, record)
        if records:
            self._remove_records(arn, *records.values())
        if current != _ALL_SUSPENDED:
            self._set_suspended(_ALL_SUSPENDED)
        if deployment not in self._read_records(arn):
            # The cleanup after a stop ran before scaling was suspended, and removed the record.
            self._write_record(arn, record)
        return current != _ALL_SUSPENDED

    def resume(self, deployment: str) -> bool:
        """Resume the scaling activities that this deployment suspended. Returns whether there
        was anything to resume. Raises ``ChangeRefused`` if its record cannot be read."""
        target = self._fetch_target()
        if target is None:
            return False
        arn = self._resolve_arn(target)
        current = _get_suspended(target)
        tags = self._read_tags(arn)
        record = parse_suspensions(tags).get(deployment)
        if record is None and TAG + deployment in tags:
            raise ChangeRefused(
                f"cannot parse the {TAG}{deployment} tag on scalable target {self._resource}, so "
                "auto scaling was left unchanged. Resume auto scaling manually and remove the tag"
            )
        if record is None:
            return False
        # Keep what was suspended before the deployment, unless someone has resumed it since.
        still_suspended = record.find_still_suspended(current)
        if still_suspended != current:
            self._set_suspended(still_suspended)
        self._remove_records(arn, record)
        if (
            still_suspended == current != _ALL_SUSPENDED
            and _get_suspended(self._fetch_target() or target) == _ALL_SUSPENDED
        ):
            # Undo a concurrent suspend() from the stopped deployment.
            self._set_suspended(still_suspended)
            return True
        return still_suspended != current

    def suspended_for(self) -> str | None:
        """Return the ID of a deployment that has a record, if any. Prefer a record that can be
        parsed."""
        target = self._fetch_target()
        tags = self._read_tags(self._resolve_arn(target)) if target else {}
        deployments = [key.removeprefix(TAG) for key in tags if key.startswith(TAG)]
        return min(parse_suspensions(tags) or deployments, default=None)

    def read_min_capacity(self) -> int | None:
        """Return the minimum task count, or ``None`` if the service has no auto scaling."""
        target = self._fetch_target()
        return int(target["MinCapacity"]) if target else None

    def _fetch_target(self) -> dict[str, Any] | None:
        targets = paginate(
            self._autoscaling.describe_scalable_targets,
            "ScalableTargets",
            "NextToken",
            ResourceIds=[self._resource],
            **_TARGET_TYPE,
        )
        return next(targets, None)

    def _resolve_arn(self, target: dict[str, Any]) -> str:
        """The target's ARN. Its description may lack it; then RegisterScalableTarget returns it,
        and changes nothing because it gets the present values."""
        arn = target.get("ScalableTargetARN")
        return str(arn or self._set_suspended(_get_suspended(target))["ScalableTargetARN"])

    def _read_records(self, arn: str) -> dict[str, Suspension]:
        return parse_suspensions(self._read_tags(arn))

    def _read_tags(self, arn: str) -> dict[str, str]:
        return self._autoscaling.list_tags_for_resource(ResourceARN=arn).get("Tags") or {}

    def _write_record(self, arn: str, record: Suspension) -> None:
        self._autoscaling.tag_resource(
            ResourceARN=arn, Tags={record.format_tag_key(): record.format_tag_value()}
        )

    def _remove_records(self, arn: str, *records: Suspension) -> None:
        self._autoscaling.untag_resource(
            ResourceARN=arn, TagKeys=[record.format_tag_key() for record in records]
        )

    def _set_suspended(self, activities: frozenset[str]) -> dict[str, Any]:
        return dict(
            self._autoscaling.register_scalable_target(
                ResourceId=self._resource,
                SuspendedState={name: name in activities for name in SUSPENSIONS},
                **_TARGET_TYPE,
            )
        )


def _get_suspended(target: dict[str, Any]) -> frozenset[str]:
    return list_suspended_parts(target.get("SuspendedState") or {})
