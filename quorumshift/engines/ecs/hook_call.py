"""Reads ECS's invocation of a lifecycle hook, and writes the hook's response.

Amazon ECS Developer Guide, "Lifecycle hooks for Amazon ECS service deployments".
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from quorumshift.domain.deployment.strategy import TEST_SHIFT

FOR, AT = "quorumshift", "at"
"""Keys of ``hookDetails``: what a deployment of ours is for, with our mark, and when it began."""
_WAITED, _SINCE = "waited", "since"


class HookStatus(StrEnum):
    """``IN_PROGRESS``: retry later. ``FAILED``: the deployment, or the rollback, must end."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    IN_PROGRESS = "inProgress"


@dataclass(frozen=True, slots=True)
class HookCall:
    """One invocation.

    ``deployment``: id of the service deployment.
    ``stage``: ECS's name for it.
    ``back``: the deployment is being rolled back, so the new revision gets no traffic any more.
    ``None``: the call does not say.
    ``green``: percent of the users that the new revision has.
    ``waited``: seconds of AWS's time that earlier responses of this hook have requested.
    ``since``: when it first requested some, in epoch seconds; 0: it has not.
    ``asked``: what the deployment is for, as its starter wrote into ``hookDetails``.
    """

    deployment: str
    stage: str
    back: bool | None = False
    green: float = 0.0
    waited: int = 0
    since: float = 0.0
    asked: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def read(cls, event: Any) -> HookCall | None:
        """Read a function's event. ``None``: it is no call of ECS."""
        if not isinstance(event, dict) or "lifecycleStage" not in event:
            return None
        stage, details = str(event["lifecycleStage"]), event.get("executionDetails") or {}
        kept = event.get("hookDetails")
        kept = kept if isinstance(kept, dict) else {}
        waited, since = kept.get(_WAITED), kept.get(_SINCE)
        green = _weight(details, "productionTrafficWeights")
        return cls(
            deployment=str(event.get("resourceArn") or "").rpartition("/")[2],
            stage=stage,
            back=_goes_back(stage, details),
            green=float(green) if isinstance(green, int | float) else 0.0,
            waited=waited if isinstance(waited, int) else 0,
            since=float(since) if isinstance(since, int | float) else 0.0,
            asked={key: kept[key] for key in (FOR, AT) if FOR in kept and key in kept},
        )

    def again(self, seconds: int) -> HookReply:
        """Return that there is no result yet, and ECS is to retry after so many of its seconds."""
        return HookReply(HookStatus.IN_PROGRESS, seconds, self.waited, self.since)


@dataclass(frozen=True, slots=True)
class HookReply:
    """What a hook returns.

    ``status``: the result.
    ``again``: after so many seconds of AWS's time ECS invokes it again.
    ``waited``, ``since``: see :class:`HookCall`.
    """

    status: HookStatus
    again: int = 0
    waited: int = 0
    since: float = 0.0

    def document(self, asked: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Build the response for ECS. ``asked``: what the next invocation needs again
        (``HookCall``), because the returned details may replace those that ECS had."""
        answer: dict[str, Any] = {"hookStatus": self.status.name}
        if self.status is HookStatus.IN_PROGRESS:
            kept = {_WAITED: self.waited, **({_SINCE: self.since} if self.since else {})}
            answer |= {"callBackDelay": self.again, "hookDetails": {**(asked or {}), **kept}}
        return answer


def _goes_back(stage: str, details: Mapping[str, Any]) -> bool | None:
    """Whether this is a rollback: otherwise the new revision gets test traffic. The guide only
    shows what the users' traffic looks like in a rollback ("Lifecycle hooks during rollback")."""
    if stage != TEST_SHIFT:
        return False
    for weights in ("testTrafficWeights", "productionTrafficWeights"):
        if (share := _weight(details, weights)) is not None:
            return bool(share == 0)
    return None


def _weight(details: Mapping[str, Any], which: str) -> Any:
    """The new revision's percent; ``None`` if the call does not say."""
    return (details.get(which) or {}).get(details.get("targetServiceRevisionArn"))
