"""Says what the operator can do while static nodes are down, and the rules release none of them.

That we do not reach a node is no proof that it is broken: it may serve behind a fault of our
network. So the guard keeps its lock, and names the command that releases it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, quorum
from quorumshift.domain.recovery.gaps import QUORUM_LOST, Gap
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.services import Services, ServiceTasks


@dataclass(frozen=True, slots=True)
class Outage:
    """Too many nodes are down. They are named by their services."""

    mute: tuple[str, ...]
    """Their tasks run."""
    gone: tuple[str, ...]
    """They have no task."""
    waiting: tuple[str, ...]
    """Those of ``mute`` whose lock keeps a deployment waiting."""
    leaderless: bool
    """The quorum is known to be lost: a node says so, or too few tasks are left."""

    def text(self, services: Services = ()) -> str:
        """What is down, as sentences. ``services``: for the last thing that ECS has said."""
        events = {one.name: one.described.get("events") or () for one in services}
        said = [str(one["message"]) for name in self.gone for one in events.get(name, ())[:1]]
        parts = [f"{and_list(self.mute)} {_do(self.mute)} not report healthy"] if self.mute else []
        parts += [f"ECS runs no task of {and_list(self.gone)}"] if self.gone else []
        return " ".join((f"{', and '.join(parts)}.", *(f"ECS says: {one}" for one in said[:1])))

    @property
    def advice(self) -> str:
        """What to do, as a clause."""
        if self.waiting:
            return (
                f"if the deployment that waits is the fix, run `quorumshift unlock "
                f"{' '.join(self.waiting)}`; it shows what may be lost, and asks"
            )
        if self.gone:
            return f"stop no task, and read in ECS's events why {and_list(self.gone)} cannot start"
        return (
            f"read the logs of {and_list(self.mute)}. Deploy a fix in your usual way, and "
            "`quorumshift status` says how to let it in"
        )


def outage(seen: ClusterObservation, services: Sequence[ServiceTasks]) -> Outage | None:
    """Return the outage of a static cluster; ``None``: a majority answers. Nobody knows the quorum
    of declared nodes, but the rules release none while two are down."""
    up = {n.task for n in seen.nodes if n.report and not (seen.declared and n.report.complaint)}
    down = [one for one in services if not one.tasks & up]
    needed = len(services) - 1 if seen.declared else quorum(len(services))
    if len(services) - len(down) >= needed or not down or seen.unsupported:
        return None
    says_so = any(node.report and not node.report.leader for node in seen.nodes)
    too_few = sum(bool(one.tasks) for one in services) < needed
    return Outage(
        mute=tuple(one.name for one in down if one.tasks),
        gone=tuple(one.name for one in down if not one.tasks),
        waiting=tuple(one.name for one in down if one.outdated - one.unlocked),
        leaderless=not seen.declared and (says_so or too_few),
    )


def with_advice(gap: Gap, found: Outage | None) -> Gap:
    """Return a static cluster's gap with advice that fits it: ``recover`` would refuse."""
    if gap.code != QUORUM_LOST:
        return gap
    return replace(gap, fix=found.advice if found else "stop no task, and read the nodes' logs")


def _do(names: Sequence[str]) -> str:
    return "does" if len(names) == 1 else "do"
