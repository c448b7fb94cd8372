"""The input of an execution of the state machine ``handover``.

A hook, the function that cleans up after a deployment, or ``Reconcile`` writes it. The states of
the handover and the watchdog read it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import Colour

RETURNED = "returned"
"""The hook invocation of a handover that sends no result, because the hook reads how it ended."""


@dataclass(frozen=True, slots=True)
class HandoverInput:
    """What the execution should do, and for whom."""

    deployment: str = ""
    """The CodeDeploy deployment; empty: it runs between deployments."""
    hook: str = ""
    """The lifecycle hook execution that waits for an answer; empty: nobody waits."""
    goal: Colour | None = None
    """The colour that should vote; ``None``: only a look is wanted."""

    @classmethod
    def read(cls, state: Mapping[str, Any]) -> HandoverInput:
        """Read it from an execution's input or state. Never raises: whoever answers for an
        execution that was started with a wrong input must be able to read the rest."""
        goal = state.get("goal")
        return cls(
            deployment=str(state.get("deploymentId") or ""),
            hook=str(state.get("lifecycleEventHookExecutionId") or ""),
            goal=Colour(goal) if goal in ("blue", "green") else None,
        )

    @property
    def colour(self) -> Colour:
        """The goal. Raises ``ValueError`` if there is none."""
        if self.goal is None:
            raise ValueError("the handover's input has no goal; give green or blue")
        return self.goal

    def text(self) -> str:
        """As JSON, without the keys that are empty."""
        told = {
            "deploymentId": self.deployment,
            "lifecycleEventHookExecutionId": self.hook,
            "goal": self.goal.value if self.goal else "",
        }
        return json.dumps({key: value for key, value in told.items() if value})


def awaits_answer(asked: HandoverInput) -> bool:
    """Whether this handover passes or fails a deployment. One that brings the votes to blue
    before ECS goes on has nothing to refuse: if it fails, the hook starts another."""
    return bool(asked.hook) and (asked.hook, asked.goal) != (RETURNED, Colour.BLUE)
