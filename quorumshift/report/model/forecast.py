"""What ``plan`` and a deployment's preview predict."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorumshift.report.forecast import PlanPreview
from quorumshift.report.nodes import NodeRow


@dataclass(frozen=True, slots=True)
class DeploymentForecast:
    """What would happen to the cluster if a deployment started now.

    ``summary``: how the votes would move.
    ``refusals``: why the deployment would be refused.
    ``waits``: notes for the preview, mostly on what the deployment would wait for.
    ``busy``: the ID of another deployment that has just started. The other fields are then empty.
    ``may_start_empty``: no member responds, so the deployment starts only if no task has data.
    """

    summary: str = ""
    refusals: Sequence[str] = ()
    waits: Sequence[str] = ()
    busy: str = ""
    warnings: Sequence[str] = ()
    may_start_empty: bool = False


@dataclass(frozen=True, slots=True)
class RollingPlan:
    """The steps of a rolling deployment, with the details that only the text shows.

    ``duration``: how long the deployment should take, in words, or empty.
    """

    preview: PlanPreview
    nodes: Sequence[NodeRow]
    is_held: bool
    duration: str


@dataclass(frozen=True, slots=True)
class UnguardedPlan:
    """How the next deployment would run with and without a guard, before one is installed.

    ``fixes``: the service settings to correct first.
    """

    unguarded: str
    guarded: str
    fixes: Sequence[str]
    duration: str
