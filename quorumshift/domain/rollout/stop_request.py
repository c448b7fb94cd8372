"""Who stopped a deployment with ``quorumshift stop``, and why.

Neither engine keeps that. So it is written beside the results of the deployment's hooks, or into
the cause of an execution that has no deployment yet.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.rollout.rollout import HookResult

STOP = "Stop"
"""The name of the record among the results of the hooks."""
_EARLY = " before a deployment existed"
_CAUSE = re.compile(f"stopped by (?!hand \\()(.+?){_EARLY}(?:: (.*))?")


@dataclass(frozen=True, slots=True)
class StopRequest:
    """``by``: who asked. ``reason``: why; may be empty."""

    by: str
    reason: str = ""

    def text(self, when: str = "") -> str:
        """``stopped by ada: the menu is empty``."""
        return f"stopped by {self.by}{when}{self.reason and f': {self.reason}'}"

    @property
    def cause(self) -> str:
        """The cause of an execution that is stopped before it has a deployment."""
        return self.text(_EARLY)

    @property
    def record(self) -> HookResult:
        """The entry of the evidence log. It is no refusal: it must stop nothing by itself if the
        engine refuses the operator."""
        evidence = {"by": self.by, "comment": self.reason}
        return HookResult(STOP, False, self.text(), evidence, consequence=True)


def find_stop(checks: Iterable[HookResult], cause: str = "") -> StopRequest | None:
    """Return the request that these results or this cause of an execution record."""
    for check in checks:
        if check.name == STOP and check.evidence.get("by"):
            return StopRequest(str(check.evidence["by"]), str(check.evidence.get("comment") or ""))
    found = _CAUSE.fullmatch(cause)
    return StopRequest(found[1], found[2] or "") if found else None
