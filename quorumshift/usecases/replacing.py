"""Replaces a node without a deployment.

One more task is wanted, and a record says who leaves. The rest follows from what is seen: the votes
follow the tasks, as always between deployments, and leave out the one in the record. Whoever sees
that it has left brings the number of tasks back: the command, or the keeper if the command has
ended before.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Replacement
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress, leaving_node, progress_of
from quorumshift.ports.tasks import AutoScaling, ServiceSize


@dataclass(frozen=True, slots=True)
class Replacing:
    """The ports are described in ``ports``."""

    size: ServiceSize
    scaling: AutoScaling

    def begin(self, replacement: Replacement) -> None:
        """Want one more task, and have the node leave. Repeating it does no harm.

        The record comes first: with it the keeper puts everything back, whatever happens next.
        """
        self.size.remember(replacement)
        self.scaling.suspend(scaling_name(replacement))
        self.size.change(replacement.tasks, replacement.tasks + 1)

    def follow(
        self, ours: Replacement, seen: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Like :meth:`finish_if_over`, for whoever has begun ``ours``.

        A missing record does not mean that the node has left: ECS may not show it yet, or the
        keeper has given up. Then only the task tells how it stands.
        """
        if seen.replacement and seen.replacement.task == ours.task:
            return self.finish_if_over(seen, policy)
        return progress_of(ours, replace(seen, replacement=ours), policy)

    def finish_if_over(
        self, seen: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Bring the replacement to its end if the node has left, or if it took too long. Returns
        how far it is; ``None``: no node is replaced."""
        found = seen.replacement
        if found is None:
            return None
        progress = progress_of(found, seen, policy)
        if progress is not ReplacementProgress.MOVING:
            # First the number: then ECS itself ends the task that is not locked, and starts none.
            self.size.change(found.tasks + 1, found.tasks)
            if progress is ReplacementProgress.LEFT and leaving_node(seen) is not None:
                self.size.stop(found.task, "replaced by a person (quorumshift replace)")
            self.scaling.resume(scaling_name(found))
            self.size.forget(found)
        return progress


def scaling_name(replacement: Replacement) -> str:
    """For whom automatic scaling is suspended."""
    return f"replace-{replacement.task}"
