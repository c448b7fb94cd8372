"""Checks that a rolling service's ``minimumHealthyPercent`` and ``maximumPercent`` are safe.

Task counts are rounded as ECS rounds them (Amazon ECS API Reference, DeploymentConfiguration).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.policy import Finding

_ONE_EXTRA_TASK_PERCENT = 134
"""The smallest ``maximumPercent`` that allows an extra task in any service with three or more."""


@dataclass(frozen=True, slots=True)
class Percentages:
    """A service's deployment percentages, and the cluster properties that decide if they're safe.

    ``service``: the service, as DescribeServices returns it.
    ``voters``: how many of its tasks vote.
    ``static``: the cluster has static membership.
    ``votes_by_itself``: a new task becomes a voter without being promoted.
    ``allows_overlap``: this is a declared server's only service, so a new node may run alongside
    the old one.
    """

    service: Mapping[str, Any]
    voters: int
    static: bool
    votes_by_itself: bool
    allows_overlap: bool = False

    def check_safety(self) -> Finding:
        """Check that the percentages let ECS safely replace one node at a time. If they don't, the
        finding explains why and includes a fix."""
        desired, surplus = self._desired, self._surplus
        summary = f"{self._description}: {self._min_tasks} to {self._max_tasks} tasks"
        if desired and surplus <= 0 and self._min_tasks >= desired:
            problem = "ECS cannot start or stop any task, so a deployment would never finish"
        elif surplus > 1 and self.allows_overlap:
            problem = (
                f"ECS cannot protect the {surplus} extra nodes, so a rollback would stop them all "
                "at once"
            )
        elif surplus > 0 and self.static and not self.allows_overlap:
            if desired == 1:
                problem = "the old and new tasks would run at the same time with the same member ID"
            else:
                problem = "each service would start nodes that ECS cannot protect"
        elif desired and 2 * surplus >= self.voters and self.votes_by_itself:
            # A rollback stops `surplus` new voters and starts as many more, none of them locked.
            problem = (
                "new tasks become voters automatically, and a rollback would add so many voters "
                "that the locked voters would no longer form a quorum"
            )
        else:
            return Finding("percentages", summary)
        low, high = self._recommend_percentages()
        fix = f"set minimumHealthyPercent to {low} and maximumPercent to {high}"
        if self._conflicts_with_rebalancing(high):
            fix += (
                ", and set availabilityZoneRebalancing to DISABLED, which ECS requires with these "
                "values"
            )
        return Finding(
            "percentages", f"{summary}; {problem}", f"{fix} (this does not restart any tasks)"
        )

    def build_correction(self) -> dict[str, Any]:
        """Return the UpdateService parameters that make the percentages safe, if any are needed."""
        if not self.check_safety().fix:
            return {}
        low, high = self._recommend_percentages()
        safe = {"minimumHealthyPercent": low, "maximumPercent": high}
        parameters: dict[str, Any] = {"deploymentConfiguration": {**self._configuration, **safe}}
        if self._conflicts_with_rebalancing(high):
            parameters["availabilityZoneRebalancing"] = "DISABLED"
        return parameters

    @property
    def _configuration(self) -> Mapping[str, Any]:
        return self.service.get("deploymentConfiguration") or {}

    @property
    def _desired(self) -> int:
        return int(self.service.get("desiredCount") or 0)

    @property
    def _percent_range(self) -> tuple[int, int]:
        """``minimumHealthyPercent`` and ``maximumPercent``, with ECS's defaults."""
        low = int(self._configuration.get("minimumHealthyPercent", 100))
        high = int(self._configuration.get("maximumPercent", 200))
        return low, high

    @property
    def _description(self) -> str:
        return "minimumHealthyPercent {} and maximumPercent {}".format(*self._percent_range)

    @property
    def _min_tasks(self) -> int:
        """The fewest tasks that ECS keeps running during a deployment, rounded up."""
        low, _ = self._percent_range
        return -(-self._desired * low // 100)

    @property
    def _max_tasks(self) -> int:
        """The most tasks that ECS runs during a deployment, rounded down."""
        _, high = self._percent_range
        return self._desired * high // 100

    @property
    def _surplus(self) -> int:
        """How many new tasks ECS can start before it stops an old one."""
        return min(self._max_tasks - self._desired, self._desired)

    def _recommend_percentages(self) -> tuple[int, int]:
        """Return a safe ``minimumHealthyPercent`` and ``maximumPercent``.

        Where an extra task is unsafe, these make ECS stop one task first. Otherwise, ECS starts a
        new task first. 134% is preferred, as long as it adds fewer tasks than half of the voters.
        """
        desired = self._desired
        one_extra_percent = -(-100 * (desired + 1) // desired)  # rounded up
        extra_tasks = desired * _ONE_EXTRA_TASK_PERCENT // 100 - desired
        if self.allows_overlap and self._surplus > 0:
            return 100, one_extra_percent
        # With fewer than three voters, even one extra voter is at least half of their number.
        if self.static or (self.votes_by_itself and self.voters < 3):
            return 100 * (desired - 1) // desired, 100
        if 0 < 2 * extra_tasks < self.voters:
            return 100, _ONE_EXTRA_TASK_PERCENT
        return 100, one_extra_percent

    def _conflicts_with_rebalancing(self, maximum: int) -> bool:
        """Whether ECS would reject this ``maximumPercent`` because zone rebalancing is on (Amazon
        ECS Developer Guide, "Balancing an Amazon ECS service across Availability Zones")."""
        return maximum == 100 and self.service.get("availabilityZoneRebalancing") == "ENABLED"


def describe_unguarded_deployment(services: Sequence[Percentages]) -> str:
    """Describe what ECS would do to the quorum if all these services were deployed without
    locks."""
    nodes = sum(service._desired for service in services)
    voters = sum(service.voters for service in services)
    # ECS stops some nodes at once, and others (``overlapping``) once their replacements run.
    stopped_first = sum(service._desired - service._min_tasks for service in services)
    overlapping = sum(
        min(service._surplus, service._min_tasks) for service in services if service._surplus > 0
    )
    opening = (
        f"With {', or '.join(dict.fromkeys(service._description for service in services))}, ECS"
    )
    if len(services) > 1:
        opening = f"This assumes that all services are updated at once. {opening}"
    if not nodes:
        return "Every service has a desired count of 0."
    if not stopped_first + overlapping:
        return f"{opening} cannot start or stop any task, so a deployment would never finish."
    effects = (
        [f"stops {stopped_first} of {nodes} nodes before any replacement is running"]
        if stopped_first
        else []
    )
    if overlapping and services[0].static and nodes == len(services):  # one service per node
        twins = f"starts a second task with the same member ID for {overlapping} of {nodes} nodes"
        risk = (
            "These duplicates can form an empty cluster, after which ECS stops the nodes that have "
            "the data"
        )
        return f"{opening} {', and '.join([*effects, twins])}. {risk}."
    if overlapping:
        effects.append(
            f"stops {overlapping} of {nodes} nodes as soon as the replacements are running, even "
            "if they are not voters yet"
        )
    needed = quorum(voters)
    result = f"The cluster needs {needed} of {voters} voters, so it loses quorum"
    if voters - stopped_first - overlapping >= needed:
        result += (
            " if ECS continues before a new node becomes a voter, or if the new version crashes "
            "later"
        )
    return f"{opening} {', and '.join(effects)}. {result}."


def list_percentage_problems(findings: Mapping[str, Finding]) -> list[str]:
    """Return a sentence for each distinct blocking finding, naming the services that have it.
    ``findings`` is keyed by service name."""
    services: dict[Finding, list[str]] = {}
    for name, finding in findings.items():
        if finding.blocks_deployment:
            services.setdefault(finding, []).append(name)
    return [
        f"{', '.join(names)}: {finding.seen}; {finding.fix}" for finding, names in services.items()
    ]
