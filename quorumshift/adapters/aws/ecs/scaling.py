"""Suspends a service's automatic scaling during a deployment, and restores its earlier state."""

from __future__ import annotations

from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.domain.deployment.scaling_suspension import (
    SUSPENSIONS,
    TAG,
    Suspension,
    read_suspensions,
    suspended,
)
from quorumshift.domain.errors import ChangeRefused

_WHICH: dict[str, Any] = {
    "ServiceNamespace": "ecs",
    "ScalableDimension": "ecs:service:DesiredCount",
}
_EVERYTHING = frozenset(SUSPENSIONS)


class ServiceScaling:
    """Implements ``ports.AutoScaling``. A service without automatic scaling is not changed.

    The record is written before scaling is suspended, and removed after it was restored. After a
    crash between two calls, there is either nothing to do, or a record that says what to do.
    """

    def __init__(self, autoscaling: Any, cluster: str, service: str) -> None:
        self._autoscaling = autoscaling
        self._resource = f"service/{cluster}/{service}"

    def suspend(self, deployment: str) -> bool:
        """Suspend all scaling for this deployment. Returns whether there was any to suspend."""
        target = self._target()
        if target is None:
            return False
        arn, now = self._arn(target), _now(target)
        known = self._records(arn)
        if not known and now == _EVERYTHING:  # or a record was removed since the first read
            now = _now(self._target() or target)
        record = Suspension(deployment, next((one.before for one in known.values()), now))
        if record != known.pop(deployment, None):
            self._write(arn, record)
        if known:
            self._forget(arn, *known.values())
        if now != _EVERYTHING:
            self._set(_EVERYTHING)
        if deployment not in self._records(arn):  # the cleanup after a stop saw nothing suspended
            self._write(arn, record)
        return now != _EVERYTHING

    def resume(self, deployment: str) -> bool:
        """Restore the state from before this deployment suspended scaling. Returns whether there
        was anything to restore. Raises ``ChangeRefused`` if its record cannot be read."""
        target = self._target()
        if target is None:
            return False
        arn, now = self._arn(target), _now(target)
        tags = self._tags(arn)
        known = read_suspensions(tags).get(deployment)
        if known is None and TAG + deployment in tags:
            raise ChangeRefused(
                f"cannot parse the {TAG}{deployment} tag on scalable target {self._resource}, so "
                "auto scaling was left unchanged. Resume auto scaling manually and remove the tag"
            )
        if known is None:
            return False
        wanted = known.after(now)
        if wanted != now:
            self._set(wanted)
        self._forget(arn, known)
        if wanted == now != _EVERYTHING and _now(self._target() or target) == _EVERYTHING:
            self._set(wanted)  # a function that outlived a stop just suspended it
            return True
        return wanted != now

    def suspended_for(self) -> str | None:
        """A deployment that has a record, a readable one first; ``None``: there is no record."""
        target = self._target()
        tags = self._tags(self._arn(target)) if target else {}
        named = [key.removeprefix(TAG) for key in tags if key.startswith(TAG)]
        return min(read_suspensions(tags) or named, default=None)

    def fewest_tasks(self) -> int | None:
        """The minimum task count of automatic scaling; ``None``: the service does not scale."""
        target = self._target()
        return int(target["MinCapacity"]) if target else None

    def _target(self) -> dict[str, Any] | None:
        targets = paginate(
            self._autoscaling.describe_scalable_targets,
            "ScalableTargets",
            "NextToken",
            ResourceIds=[self._resource],
            **_WHICH,
        )
        return next(targets, None)

    def _arn(self, target: dict[str, Any]) -> str:
        """The target's ARN. Its description may lack it; then RegisterScalableTarget returns it,
        and changes nothing because it gets the present values."""
        known = target.get("ScalableTargetARN")
        return str(known or self._set(_now(target))["ScalableTargetARN"])

    def _records(self, arn: str) -> dict[str, Suspension]:
        return read_suspensions(self._tags(arn))

    def _tags(self, arn: str) -> dict[str, str]:
        return self._autoscaling.list_tags_for_resource(ResourceARN=arn).get("Tags") or {}

    def _write(self, arn: str, record: Suspension) -> None:
        self._autoscaling.tag_resource(ResourceARN=arn, Tags={record.key(): record.text()})

    def _forget(self, arn: str, *records: Suspension) -> None:
        self._autoscaling.untag_resource(ResourceARN=arn, TagKeys=[one.key() for one in records])

    def _set(self, wanted: frozenset[str]) -> dict[str, Any]:
        return dict(
            self._autoscaling.register_scalable_target(
                ResourceId=self._resource,
                SuspendedState={name: name in wanted for name in SUSPENSIONS},
                **_WHICH,
            )
        )


def _now(target: dict[str, Any]) -> frozenset[str]:
    return suspended(target.get("SuspendedState") or {})
