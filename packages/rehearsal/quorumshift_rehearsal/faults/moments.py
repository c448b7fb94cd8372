"""Defines *moments*: the points in a deployment at which a fault can be injected.

Most moments are detected from the simulator's events. A handover step is detected from the
invocation of the Lambda function that's about to perform it.
"""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from quorumshift.domain.handover.steps import StepKind

if TYPE_CHECKING:  # the command reads its options without an AWS client
    from awsstage.core.world import Event

STEP_KINDS = (
    StepKind.LOCK,
    StepKind.ADMIT,
    StepKind.PROMOTE,
    StepKind.TRANSFER,
    StepKind.REMOVE,
    StepKind.RELEASE,
)
"""The kinds of step in an etcd handover."""
MIDPOINT_PERCENT = 50
"""The share of traffic on green at which the ``during`` moment is reached."""
_PERCENT_PATTERN = re.compile(r"([1-9]\d?|100)%")
_STEP_PATTERN = re.compile(rf"({'|'.join(StepKind)})-([1-9]\d?)")


class Phase(StrEnum):
    """A part of a deployment.

    ``START``: the deployment hasn't started.
    ``BEFORE``: green is running, and the BeforeAllowTraffic hook is starting.
    ``TRAFFIC``: a given percentage of the traffic has just shifted to green.
    ``DURING``: at least half of the traffic has shifted.
    ``AFTER``: all traffic has shifted, and the handover hasn't started.
    ``STEP``: a handover step is about to run.
    ``HANDED_OVER``: AfterAllowTraffic has succeeded, and the blue tasks aren't stopping yet.
    """

    START = "start"
    BEFORE = "before"
    TRAFFIC = "NN%"
    DURING = "during"
    AFTER = "after"
    STEP = "STEP"
    HANDED_OVER = "handed-over"


_UNNUMBERED_PHASES = (Phase.BEFORE, Phase.DURING, Phase.AFTER, Phase.HANDED_OVER)


@dataclass(frozen=True, slots=True)
class Moment:
    """A point in a deployment, such as ``before``, ``30%`` or ``promote-2``.

    ``number`` is the percentage of traffic on green, or the step's position among those of its
    ``kind``, starting at 1. Steps are counted across the whole rehearsal, and retries don't count.
    """

    phase: Phase
    number: int = 0
    kind: StepKind | None = None

    def __str__(self) -> str:
        if self.phase is Phase.TRAFFIC:
            return f"{self.number}%"
        if self.phase is Phase.STEP:
            return f"{self.kind}-{self.number}"
        return self.phase.value

    def comes_with(self, event: Event) -> bool:
        """Return whether ``event`` marks this moment. The caller must filter out rollback
        events."""
        data = event.data
        if self.phase is Phase.TRAFFIC:
            return event.kind == "traffic" and data.get("green") == self.number
        if self.phase is Phase.DURING:
            return event.kind == "traffic" and data.get("green", 0) >= MIDPOINT_PERCENT
        if self.phase not in _CODEDEPLOY_EVENTS:
            return False
        if event.kind == "deployment" and "stage" in data:  # ECS itself
            return event.text.endswith(f" {_ECS_STAGES[self.phase]} started")
        return (data.get("event"), data.get("status")) == _CODEDEPLOY_EVENTS[self.phase]


_CODEDEPLOY_EVENTS = {
    Phase.BEFORE: ("BeforeAllowTraffic", "InProgress"),
    Phase.AFTER: ("AllowTraffic", "Succeeded"),
    Phase.HANDED_OVER: ("AfterAllowTraffic", "Succeeded"),
}
"""The CodeDeploy lifecycle event and status that mark each phase."""
_ECS_STAGES = {
    Phase.BEFORE: "PRE_PRODUCTION_TRAFFIC_SHIFT",
    Phase.AFTER: "POST_PRODUCTION_TRAFFIC_SHIFT",
    Phase.HANDED_OVER: "BAKE_TIME",
}
"""The ECS lifecycle stage whose start marks each phase."""


def parse_moment(text: str) -> Moment | None:
    """Parse text such as ``before``, ``30%`` or ``promote-2``. Return ``None`` if it's invalid."""
    if text in _UNNUMBERED_PHASES:
        return Moment(Phase(text))
    if percent := _PERCENT_PATTERN.fullmatch(text):
        return Moment(Phase.TRAFFIC, int(percent[1]))
    if step := _STEP_PATTERN.fullmatch(text):
        return Moment(Phase.STEP, int(step[2]), StepKind(step[1]))
    return None


def describe_moment_choices(phases: tuple[Phase, ...]) -> str:
    """List the valid ``@MOMENT`` values for these phases, for an error message."""
    steps = f"{', '.join(f'{kind}-1' for kind in STEP_KINDS)} and so on"
    descriptions = {Phase.TRAFFIC: "a traffic percentage such as 30%", Phase.STEP: steps}
    return ", ".join(descriptions.get(phase, phase.value) for phase in phases)
