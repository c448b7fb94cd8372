"""Judges the ``minimumHealthyPercent`` and ``maximumPercent`` of a rolling service.

They are rounded as ECS rounds them (Amazon ECS API Reference, DeploymentConfiguration).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.policy import Finding

_ONE_MORE = 134
"""The smallest ``maximumPercent`` with room for one more task beside three or more."""


@dataclass(frozen=True, slots=True)
class Percentages:
    """A service's percentages, and what they must suit.

    ``service``: as DescribeServices returns it.
    ``voters``: how many of its tasks vote.
    ``static``: a node comes back under its id.
    ``votes_by_itself``: a new task does not wait to be promoted.
    ``beside``: it is the only service of a declared server, so a new node may run beside the old.
    """

    service: Mapping[str, Any]
    voters: int
    static: bool
    votes_by_itself: bool
    beside: bool = False

    def judge(self) -> Finding:
        """Say whether ECS can replace one node at a time with them."""
        desired, (fewest, most), surplus = self._desired, self._tasks, self._surplus
        seen = f"{self._set}: {fewest} to {most} tasks"
        if desired and surplus <= 0 and fewest >= desired:
            why = "ECS cannot start or stop any task, so a deployment would never finish"
        elif surplus > 1 and self.beside:
            why = (
                f"ECS cannot protect the {surplus} extra nodes, so a rollback would stop them all "
                "at once"
            )
        elif surplus > 0 and self.static and not self.beside:
            why = "the old and new tasks would run at the same time with the same member ID"
            why = why if desired == 1 else "each service would start nodes that ECS cannot protect"
        elif desired and 2 * surplus >= self.voters and self.votes_by_itself:
            # A rollback stops s new voters and starts s more, beside the N that are locked.
            why = (
                "new tasks become voters automatically, and a rollback would add so many voters "
                "that the locked voters would no longer form a quorum"
            )
        else:
            return Finding("percentages", seen)
        low, high = self._safe()
        fix = f"set minimumHealthyPercent to {low} and maximumPercent to {high}"
        if self._rebalances(high):
            fix += (
                ", and set availabilityZoneRebalancing to DISABLED, which ECS requires with these "
                "values"
            )
        return Finding("percentages", f"{seen}; {why}", f"{fix} (this does not restart any tasks)")

    def correction(self) -> dict[str, Any]:
        """Return the parameters of UpdateService that make them safe; empty: they are."""
        if not self.judge().fix:
            return {}
        low, high = self._safe()
        safe = {"minimumHealthyPercent": low, "maximumPercent": high}
        rebalancing = {"availabilityZoneRebalancing": "DISABLED"} if self._rebalances(high) else {}
        return {"deploymentConfiguration": {**self._configuration, **safe}, **rebalancing}

    @property
    def _configuration(self) -> Mapping[str, Any]:
        return self.service.get("deploymentConfiguration") or {}

    @property
    def _desired(self) -> int:
        return int(self.service.get("desiredCount") or 0)

    @property
    def _percent(self) -> tuple[int, int]:
        has = self._configuration
        return int(has.get("minimumHealthyPercent", 100)), int(has.get("maximumPercent", 200))

    @property
    def _set(self) -> str:
        return "minimumHealthyPercent {} and maximumPercent {}".format(*self._percent)

    @property
    def _tasks(self) -> tuple[int, int]:
        """The fewest and the most tasks during a deployment."""
        low, high = self._percent
        return -(-self._desired * low // 100), self._desired * high // 100

    @property
    def _surplus(self) -> int:
        return min(self._tasks[1] - self._desired, self._desired)

    def _safe(self) -> tuple[int, int]:
        """The ``minimumHealthyPercent`` and ``maximumPercent`` to advise."""
        desired = self._desired
        exact, more = -(-100 * (desired + 1) // desired), desired * _ONE_MORE // 100 - desired
        if self.beside and self._surplus > 0:
            return 100, exact
        if self.static or (self.votes_by_itself and self.voters < 3):
            return 100 * (desired - 1) // desired, 100
        return 100, _ONE_MORE if 0 < 2 * more < self.voters else exact

    def _rebalances(self, maximum: int) -> bool:
        """Whether ECS would refuse this ``maximumPercent`` (Amazon ECS Developer Guide, "Balancing
        an Amazon ECS service across Availability Zones")."""
        return maximum == 100 and self.service.get("availabilityZoneRebalancing") == "ENABLED"


def unguarded_text(services: Sequence[Percentages]) -> str:
    """Say what ECS does when all these services are deployed, and nothing is locked."""
    nodes, voters = sum(one._desired for one in services), sum(one.voters for one in services)
    first = sum(one._desired - one._tasks[0] for one in services)
    beside = sum(min(one._surplus, one._tasks[0]) for one in services if one._surplus > 0)
    where = f"With {', or '.join(dict.fromkeys(one._set for one in services))}, ECS"
    if len(services) > 1:
        where = f"This assumes that all services are updated at once. {where}"
    if not nodes:
        return "Every service has a desired count of 0."
    if not first + beside:
        return f"{where} cannot start or stop any task, so a deployment would never finish."
    does = [f"stops {first} of {nodes} nodes before any replacement is running"] if first else []
    if beside and services[0].static and nodes == len(services):
        twins = f"starts a second task with the same member ID for {beside} of {nodes} nodes"
        risk = (
            "These duplicates can form an empty cluster, after which ECS stops the nodes that have "
            "the data"
        )
        return f"{where} {', and '.join([*does, twins])}. {risk}."
    if beside:
        does.append(
            f"stops {beside} of {nodes} nodes as soon as the replacements are running, even if "
            "they are not voters yet"
        )
    needed = quorum(voters)
    result = f"The cluster needs {needed} of {voters} voters, so it loses quorum"
    if voters - first - beside >= needed:
        result += (
            " if ECS continues before a new node becomes a voter, or if the new version crashes "
            "later"
        )
    return f"{where} {', and '.join(does)}. {result}."


def complaints(findings: Mapping[str, Finding]) -> list[str]:
    """Return a sentence for each fault, with the services that have it. ``findings``: by
    service."""
    services: dict[Finding, list[str]] = {}
    for name, found in findings.items():
        if found.refuses:
            services.setdefault(found, []).append(name)
    return [f"{', '.join(names)}: {one.seen}; {one.fix}" for one, names in services.items()]
