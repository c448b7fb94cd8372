"""Records who stopped or preempted a deployment, because neither engine stores that."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.deployment.progress import HookResult

CONTINUE = "Continue"
"""The name of the hook result that records a preemption."""


def build_preemption_record(execution_name: str, initiator: str, new_version: str) -> HookResult:
    """Build the hook result that tells a preempted deployment which execution replaced it.
    ``initiator`` may be empty."""
    of_initiator = f" of {initiator}" if initiator else ""
    reason = f"the execution {execution_name}{of_initiator} deploys {new_version} instead"
    return HookResult(CONTINUE, passed=False, reason=reason, evidence={"execution": execution_name})


DEGRADED_ROLLBACK = HookResult(
    "AllowDegraded",
    passed=True,
    reason="the execution that replaces this deployment allows a degraded cluster",
)
"""The evidence that extends ``allowDegraded`` to the rollback of a preempted deployment."""
LOSSY_ROLLBACK = HookResult(
    "AcceptDataLoss",
    passed=True,
    reason="the execution that replaces this deployment accepts that its rollback loses data",
)
"""The evidence that extends ``acceptDataLoss`` to the rollback of a preempted deployment."""

STOP = "Stop"
"""The name of the hook result that records a ``quorumshift stop``."""
_BEFORE_DEPLOYMENT = " before a deployment existed"
_CAUSE = re.compile(f"stopped by (?!hand \\()(.+?){_BEFORE_DEPLOYMENT}(?:: (.*))?")
"""Matches ``StopRequest.cause``, but not the older "stopped by hand (…)", which names nobody."""


@dataclass(frozen=True, slots=True)
class StopRequest:
    """Who ran ``quorumshift stop`` (``by``), and why (``reason``, which may be empty).

    Neither engine stores that. So it is written to the deployment's evidence, or into the cause of
    an execution that has no deployment yet.
    """

    by: str
    reason: str = ""

    def describe(self, when: str = "") -> str:
        """Return text such as ``stopped by ada: the menu is empty``, with ``when`` after the
        name."""
        suffix = f": {self.reason}" if self.reason else ""
        return f"stopped by {self.by}{when}{suffix}"

    @property
    def cause(self) -> str:
        """The cause of an execution that is stopped before it has a deployment."""
        return self.describe(_BEFORE_DEPLOYMENT)

    @property
    def record(self) -> HookResult:
        """The entry for the evidence log. It's marked as a ``consequence``, so that a poll doesn't
        treat it as a failed check if the engine refuses the operator's stop."""
        evidence = {"by": self.by, "comment": self.reason}
        return HookResult(
            STOP, passed=False, reason=self.describe(), evidence=evidence, consequence=True
        )


def find_stop(checks: Iterable[HookResult], cause: str = "") -> StopRequest | None:
    """Find who ran ``quorumshift stop``, in the hook results or else in an execution's
    ``cause``."""
    for check in checks:
        if check.name == STOP and check.evidence.get("by"):
            return StopRequest(str(check.evidence["by"]), str(check.evidence.get("comment") or ""))
    match = _CAUSE.fullmatch(cause)
    return StopRequest(match[1], match[2] or "") if match else None
