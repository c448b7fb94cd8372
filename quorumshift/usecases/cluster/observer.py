"""Observes the whole cluster, and polls until it is healthy or unsafe, or the deadline passes."""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Self, TypeVar, cast

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.data_loss import protect_data
from quorumshift.domain.cluster.degraded import (
    excuse_full_database,
    relax_for_old_nodes,
    suggest_override,
)
from quorumshift.domain.cluster.health import (
    Decision,
    Verdict,
    apply_data_comparison,
    assess_health,
    assess_stability,
    evaluate_health,
)
from quorumshift.domain.cluster.matching import (
    build_cluster_observation,
    delay_votes_after_scale_in,
)
from quorumshift.domain.cluster.observation import ClusterObservation, Node, RaftView, Task
from quorumshift.domain.cluster.policy import LimitedContract, Policy
from quorumshift.domain.cluster.replacement import mark_leaving
from quorumshift.domain.cluster.replica_consistency import Comparison, build_unknown_comparison
from quorumshift.domain.errors import ClusterUnsafe, ClusterUnsettled, Transient
from quorumshift.ports.raft import Comparing, RaftControl, Ready
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import Roster, TaskDiscovery

_T = TypeVar("_T")
PAUSE = 0.5
"""The pause between two observations, in seconds."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """The last observation, and the verdict on it and those before."""

    observation: ClusterObservation
    verdict: Verdict


def retry_until(ask: Callable[[], _T], clock: Clock, deadline: float) -> _T:
    """Retry while ``ask`` raises ``Transient``. After ``deadline`` (epoch seconds) this raises
    it too."""
    while True:
        try:
            return ask()
        except Transient:
            if clock.now() >= deadline:
                raise
            clock.sleep(PAUSE)


def compare_copies(
    raft: RaftControl, seen: ClusterObservation, policy: Policy
) -> Comparison | None:
    """Compare the copies of the healthy voters; ``None``: this server kind compares nothing (see
    ``ports.raft.Comparing``). The others are left out, so that they can still be replaced."""
    if Ability.COMPARE not in raft.abilities:
        return None
    health = evaluate_health(seen, policy)
    if not health.healthy:
        return build_unknown_comparison("No voter is healthy")
    return cast("Comparing", raft).compare(sorted(node.address for node in health.healthy))


class HealthWait:
    """Polls until the cluster is healthy or unsafe, or the policy's deadline has passed."""

    def __init__(
        self,
        observe: Callable[[str | None], ClusterObservation],
        contract: LimitedContract,
        clock: Clock,
        policy: Policy,
    ) -> None:
        """``observe``: observes the cluster for a deployment. ``contract``: words for messages."""
        self._observe = observe
        self._contract = contract
        self.clock = clock
        self._policy = policy
        self._allows_degraded = False
        self._allows_full_database = False

    def allow_degraded(self, allowed: bool) -> Self:
        """Return a copy that, if ``allowed``, requires only a quorum of the old nodes and accepts a
        full database. The original stays strict, because Lambda reuses it for later deployments."""
        changed = self.allow_full_database(allowed)
        changed._allows_degraded = allowed
        return changed

    def allow_full_database(self, allowed: bool) -> Self:
        """Return a copy whose verdicts accept a full database, if ``allowed``. Its observations
        still include the alarm."""
        changed = copy.copy(self)
        changed._allows_full_database = allowed
        return changed

    def judge_once(self, deployment: str | None) -> HealthCheck:
        """Observe the cluster once, and judge its health."""
        seen = self._observe(deployment)
        return HealthCheck(seen, self._assess(seen))

    def wait_until_healthy(self, deployment: str | None) -> HealthCheck:
        """Poll until one observation shows a healthy cluster. At the deadline the last observation
        counts."""
        return self._until(deployment, lambda _, later: self._assess(later))

    def wait_until_steady(self, deployment: str | None) -> HealthCheck:
        """Poll until two observations, ``stabilisation_seconds`` apart, show the same healthy
        cluster."""
        return self._until(
            deployment, self._assess_stability, apart=self._policy.stabilisation_seconds
        )

    def wait_until_whole(
        self, deployment: str | None, compare: Callable[[ClusterObservation], Comparison | None]
    ) -> HealthCheck:
        """Poll until the cluster is steady, and its copies agree. ``compare``: see
        :func:`compare_copies`."""

        def judge(earlier: ClusterObservation, later: ClusterObservation) -> Verdict:
            verdict = self._assess_stability(earlier, later)
            copies = compare(later) if verdict.decision is Decision.PROCEED else None
            return apply_data_comparison(verdict, copies) if copies else verdict

        return self._until(deployment, judge, apart=self._policy.stabilisation_seconds)

    def compare(self, seen: ClusterObservation) -> Comparison | None:
        """Compare the nodes' data. A subclass that can reach the nodes overrides this."""
        return None

    def advise(self, seen: HealthCheck) -> HealthCheck:
        """Add ``allowDegraded`` to the reasons of a blue/green refusal, if it would help."""
        if self._allows_degraded:
            return seen
        *reasons, last = seen.verdict.reasons
        reasons.append(suggest_override(last, seen.observation, self._policy))
        return replace(seen, verdict=replace(seen.verdict, reasons=tuple(reasons)))

    def _until(
        self,
        deployment: str | None,
        judge: Callable[[ClusterObservation, ClusterObservation], Verdict],
        apart: float = 0.0,
    ) -> HealthCheck:
        deadline = self.clock.now() + apart + self._policy.settle_deadline_seconds
        aborts = 0
        first = self._try(deployment, deadline)
        while True:
            early = self._assess(first)
            if early.decision is Decision.PROCEED:
                self.clock.sleep(apart)
                second = self._try(deployment, deadline) if apart else first
                verdict = judge(first, second)
            else:
                second, verdict = first, early
            if verdict.decision is Decision.PROCEED:
                return HealthCheck(second, verdict)
            # A late reply looks like a dead voter, so a single *abort* does not count.
            aborts = aborts + 1 if verdict.decision is Decision.ABORT else 0
            if aborts > 1 or self.clock.now() >= deadline:
                return HealthCheck(second, verdict)
            self.clock.sleep(PAUSE)
            first = self._try(deployment, deadline)

    def _assess(self, seen: ClusterObservation) -> Verdict:
        return assess_health(self._excuse(seen), self._policy_for(seen), self._contract)

    def _assess_stability(self, earlier: ClusterObservation, later: ClusterObservation) -> Verdict:
        return assess_stability(
            self._excuse(earlier), self._excuse(later), self._policy_for(later), self._contract
        )

    def _excuse(self, seen: ClusterObservation) -> ClusterObservation:
        return excuse_full_database(seen) if self._allows_full_database else seen

    def _policy_for(self, seen: ClusterObservation) -> Policy:
        return relax_for_old_nodes(seen, self._policy) if self._allows_degraded else self._policy

    def _try(self, deployment: str | None, deadline: float) -> ClusterObservation:
        return retry_until(lambda: self._observe(deployment), self.clock, deadline)


class Observer(HealthWait):
    """Observes ECS and Raft."""

    def __init__(
        self,
        discovery: TaskDiscovery,
        raft: RaftControl,
        clock: Clock,
        policy: Policy,
        *,
        checks_ownership: bool = False,
        passes_health_path: Callable[[str], bool] | None = None,
    ) -> None:
        """``checks_ownership``: look for a stopped task behind each unreachable member.
        ``passes_health_path``: requests ``service.health_path`` from an address."""
        super().__init__(self.observe, raft.dialect.limited_contract, clock, policy)
        self._discovery = discovery
        self._raft = raft
        self._checks_ownership = checks_ownership
        self._passes_health_path = passes_health_path

    def observe(self, deployment: str | None) -> ClusterObservation:
        """Observe the cluster now. ``deployment``: the one whose green tasks are meant. Raises
        ``Transient``."""
        roster = self._discovery.roster(deployment)
        seen = self.of_roster(roster)
        if deployment is not None:
            return seen
        return delay_votes_after_scale_in(seen, roster.scaled_in, self._policy)

    def is_green_primary(self, deployment: str) -> bool:
        """Whether this deployment's tasks have become the service's primary task set."""
        return self._discovery.roster(deployment).green_is_primary

    @property
    def compares(self) -> bool:
        """Whether the server kind can compare its members' copies."""
        return Ability.COMPARE in self._raft.abilities

    def compare(self, seen: ClusterObservation) -> Comparison | None:
        """See :func:`compare_copies`."""
        return compare_copies(self._raft, seen, self._policy)

    def compare_nodes(self, nodes: Sequence[Node]) -> Comparison | None:
        """Compare these members' copies, or return ``None`` if the server kind compares nothing."""
        addresses = sorted(node.address for node in nodes)
        return cast("Comparing", self._raft).compare(addresses) if self.compares else None

    def of_roster(self, roster: Roster) -> ClusterObservation:
        """Ask the nodes of tasks that are listed already."""
        at = self.clock.now()
        if Ability.OBSERVE_TASKS in self._raft.abilities:
            view = cast("Ready", self._raft).observe_tasks(roster.tasks)
            # Until it has gone, the server may count on its copies, or give it more.
            view = replace(view, incomplete=tuple(f"{at} is stopping." for at in roster.stopping))
        else:
            view = self._ask([*(task.address for task in roster.tasks), *roster.stopping])
        seen = build_cluster_observation(
            at=at,
            tasks=self._check_newcomers(roster, view),
            desired=roster.desired,
            view=protect_data(view, roster.tasks),
            stopping=roster.stopping,
            wanted_voters=self._policy.wanted_voters(roster.desired),
            replacement=roster.replacement,
            learners_in_all=self._raft.dialect.learners_in_all,
            stopped=roster.stopped if self._checks_ownership else None,
        )
        return replace(seen, unreadable=roster.unreadable)

    def _check_newcomers(self, roster: Roster, view: RaftView) -> Sequence[Task]:
        """Return the tasks. One that has no container health check and isn't a member is ready only
        if it passes the health path, so that it's never admitted while it's still starting."""
        members = {member.address for member in view.members}
        newcomers = {task.address for task in roster.tasks if task.ready and task.unchecked}
        newcomers -= members
        if not (self._passes_health_path and members and newcomers):
            return roster.tasks
        with ThreadPoolExecutor(len(newcomers)) as pool:
            passed = dict(
                zip(newcomers, pool.map(self._passes_health_path, newcomers), strict=True)
            )
        tasks = (
            replace(task, ready=task.ready and passed.get(task.address, True))
            for task in roster.tasks
        )
        is_replacing = any(task.leaving for task in roster.tasks)
        return mark_leaving(tasks, roster.replacement if is_replacing else None)

    def _ask(self, addresses: Sequence[str]) -> RaftView:
        """Ask the tasks, and also the members without a task: only an unreachable one is gone. A
        labelled replica stays anyway, so its answer is not waited for."""
        view = self._raft.observe(addresses)
        others = {member.address for member in view.members if not member.replica} - set(addresses)
        return self._raft.observe([*addresses, *sorted(others)]) if others else view


def require_healthy(seen: HealthCheck, what: str) -> HealthCheck:
    """Return ``seen`` if its verdict is *proceed*.

    Else raise ``ClusterUnsafe`` or ``ClusterUnsettled``, with a message that begins with ``what``.
    """
    if seen.verdict.decision is Decision.ABORT:
        raise ClusterUnsafe(f"{what}: {seen.verdict.sentence}")
    if seen.verdict.decision is Decision.WAIT:
        raise ClusterUnsettled(
            f"{what}: timed out waiting for the cluster to stabilize. {seen.verdict.sentence} Fix "
            "the cause, then try again."
        )
    return seen
