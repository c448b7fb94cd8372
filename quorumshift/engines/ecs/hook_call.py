"""Reads ECS's invocation of a lifecycle hook, and writes the hook's response.

Amazon ECS Developer Guide, "Lifecycle hooks for Amazon ECS service deployments".
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.strategy import TEST_SHIFT

DESCRIPTION_KEY, STARTED_AT_KEY = "quorumshift", "at"
"""Keys of ``hookDetails``: our deployment's description, with its metadata, and its start time."""
_WAITED_KEY, _SINCE_KEY = "waited", "since"


class HookStatus(StrEnum):
    """``IN_PROGRESS``: retry later. ``FAILED``: the deployment, or the rollback, must end."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    IN_PROGRESS = "inProgress"


@dataclass(frozen=True, slots=True)
class HookCall:
    """An invocation of a lifecycle hook by ECS.

    ``deployment``: the service deployment's ID.
    ``stage``: ECS's name for the lifecycle stage.
    ``is_rollback``: whether ECS is rolling back, or ``None`` if the event doesn't show that.
    ``green_percent``: the new revision's share of the production traffic.
    ``waited``: the total delay that this hook's earlier replies requested, in seconds of AWS's
    time.
    ``since``: when the hook first requested a delay, in epoch seconds, or 0 if it hasn't.
    ``request_details``: the description and start time that we stored in ``hookDetails``.
    """

    deployment: str
    stage: str
    is_rollback: bool | None = False
    green_percent: float = 0.0
    waited: int = 0
    since: float = 0.0
    request_details: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def read(cls, event: Any) -> HookCall | None:
        """Parse a Lambda event, or return ``None`` if it isn't an ECS lifecycle hook event."""
        if not isinstance(event, dict) or "lifecycleStage" not in event:
            return None
        stage, details = str(event["lifecycleStage"]), event.get("executionDetails") or {}
        hook_details = event.get("hookDetails")
        hook_details = hook_details if isinstance(hook_details, dict) else {}
        waited, since = hook_details.get(_WAITED_KEY), hook_details.get(_SINCE_KEY)
        green_percent = _get_green_weight(details, "productionTrafficWeights")
        return cls(
            deployment=arn_suffix(str(event.get("resourceArn") or "")),
            stage=stage,
            is_rollback=_detect_rollback(stage, details),
            green_percent=float(green_percent) if isinstance(green_percent, int | float) else 0.0,
            waited=waited if isinstance(waited, int) else 0,
            since=float(since) if isinstance(since, int | float) else 0.0,
            request_details={
                key: hook_details[key]
                for key in (DESCRIPTION_KEY, STARTED_AT_KEY)
                if DESCRIPTION_KEY in hook_details and key in hook_details
            },
        )

    def retry_after(self, seconds: int) -> HookReply:
        """Build the reply that asks ECS to invoke the hook again after ``seconds``."""
        return HookReply(HookStatus.IN_PROGRESS, seconds, self.waited, self.since)


@dataclass(frozen=True, slots=True)
class HookReply:
    """What a hook returns.

    ``status``: the result.
    ``retry_seconds``: how long ECS should wait before it invokes the hook again.
    ``waited``, ``since``: see :class:`HookCall`.
    """

    status: HookStatus
    retry_seconds: int = 0
    waited: int = 0
    since: float = 0.0

    def build_response(self, request_details: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Build the JSON response for ECS.

        A request to retry repeats ``request_details``, because the returned ``hookDetails`` may
        replace the ones that ECS had.
        """
        response: dict[str, Any] = {"hookStatus": self.status.name}
        if self.status is HookStatus.IN_PROGRESS:
            hook_details = {
                _WAITED_KEY: self.waited,
                **({_SINCE_KEY: self.since} if self.since else {}),
            }
            response |= {
                "callBackDelay": self.retry_seconds,
                "hookDetails": {**(request_details or {}), **hook_details},
            }
        return response


def _detect_rollback(stage: str, details: Mapping[str, Any]) -> bool | None:
    """Return whether the event belongs to a rollback, or ``None`` if it has no weights to tell
    from.

    A test traffic shift is a rollback if the new revision gets no traffic. The production weights
    are the fallback, because AWS documents only those ("Lifecycle hooks during rollback").
    """
    if stage != TEST_SHIFT:
        return False
    for weights in ("testTrafficWeights", "productionTrafficWeights"):
        if (share := _get_green_weight(details, weights)) is not None:
            return bool(share == 0)
    return None


def _get_green_weight(details: Mapping[str, Any], key: str) -> Any:
    """Return the new revision's traffic percentage from the weights under ``key``, or ``None``."""
    return (details.get(key) or {}).get(details.get("targetServiceRevisionArn"))
