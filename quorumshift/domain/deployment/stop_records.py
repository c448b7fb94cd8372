"""Records who stopped or preempted a deployment, because neither engine stores that."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.deployment.progress import HookResult

CONTINUE = "Continue"
"""The name of the hook result that records a preemption."""


def build_preemption_record(execution: str, who: str, what: str) -> HookResult:
    """Build the record of a preemption, for the evidence of the preempted deployment.

    ``execution``: the name of the preempting execution. ``who``: its initiator, or empty. ``what``:
    what it deploys.
    """
    by = f" of {who}" if who else ""
    reason = f"the execution {execution}{by} deploys {what} instead"
    return HookResult(CONTINUE, False, reason, {"execution": execution})


DEGRADED_ROLLBACK = HookResult(
    "AllowDegraded", True, "the execution that replaces this deployment allows a degraded cluster"
)
"""The evidence that extends ``allowDegraded`` to the rollback of a preempted deployment."""

STOP = "Stop"
"""The name of the hook result that records a ``quorumshift stop``."""
_EARLY = " before a deployment existed"
_CAUSE = re.compile(f"stopped by (?!hand \\()(.+?){_EARLY}(?:: (.*))?")


@dataclass(frozen=True, slots=True)
class StopRequest:
    """Who ran ``quorumshift stop`` (``by``), and why (``reason``, which may be empty).

    Neither engine stores that. So it is written to the deployment's evidence, or into the cause of
    an execution that has no deployment yet.
    """

    by: str
    reason: str = ""

    def text(self, when: str = "") -> str:
        """Render it like ``stopped by ada: the menu is empty``."""
        return f"stopped by {self.by}{when}{self.reason and f': {self.reason}'}"

    @property
    def cause(self) -> str:
        """The cause of an execution that is stopped before it has a deployment."""
        return self.text(_EARLY)

    @property
    def record(self) -> HookResult:
        """The entry for the evidence log. It counts as passed, so that it stops nothing by itself
        if the engine refuses the operator's stop."""
        evidence = {"by": self.by, "comment": self.reason}
        return HookResult(STOP, False, self.text(), evidence, consequence=True)


def find_stop(checks: Iterable[HookResult], cause: str = "") -> StopRequest | None:
    """Return the request that these results or this cause of an execution record."""
    for check in checks:
        if check.name == STOP and check.evidence.get("by"):
            return StopRequest(str(check.evidence["by"]), str(check.evidence.get("comment") or ""))
    found = _CAUSE.fullmatch(cause)
    return StopRequest(found[1], found[2] or "") if found else None
