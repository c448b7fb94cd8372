"""Does the handover's I/O: observes, does the planned step, and checks whether blue may stop."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import cast

from quorumshift.domain.cluster.copies import Agreement, kept_by_alarm
from quorumshift.domain.cluster.health import Decision, health_of, termination_guard
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.marks import DEGRADED_ROLLBACK
from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult, Progress
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.degraded import lacks_old_nodes
from quorumshift.domain.handover.memory import Iteration, StepResult
from quorumshift.domain.handover.steps import OF_ECS, Step, StepKind
from quorumshift.domain.text import comma_list
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader, Evidence
from quorumshift.ports.raft import Draining, RaftControl, Ready
from quorumshift.ports.system import Clock
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.retries import why_superseded
from quorumshift.usecases.vote_locks import VoteLocks

RETRY_SECONDS = 10.0
"""How long a step is retried while Raft refuses it as too early: its connections are too young, or
a learner is about to catch up. Real seconds, as the cluster counts them."""
TRY_EVERY_SECONDS = 0.1
"""The pause between two tries."""
STARTS_SECONDS = 2.0
"""How long an admission waits for the learner's first answer. Later iterations wait for a slower
one."""
_MAY_BE_EARLY = (StepKind.ADMIT, StepKind.PROMOTE, StepKind.REMOVE)
"""The steps that Raft may refuse only because they come too early."""
_WHY_STOPPED = "quorumshift: it leads a Raft that cannot move leadership, and has to leave"
"""What ECS shows as the reason."""
FRESH_SECONDS = 1.0
"""The greatest age of the observation on which blue is allowed to stop."""


@dataclass(frozen=True, slots=True)
class FinalCheck:
    """Whether blue may stop.

    ``found``: the hook's result, with its evidence. ``cluster``: the observation. ``at``: when that
    was complete, in epoch seconds.
    """

    found: HookResult
    cluster: ClusterObservation
    at: float


def inherit_override(state: ClusterState, deployment: str, evidence: Evidence) -> ClusterState:
    """Apply the ``allowDegraded`` of an execution that is waiting for this deployment's rollback.
    The log is read only if the override could matter, so its outage delays no other rollback."""
    if state.allows_degraded or not (state.stopped and lacks_old_nodes(state.cluster)):
        return state
    try:
        return replace(state, allows_degraded=DEGRADED_ROLLBACK in evidence.read(deployment))
    except Exception as error:  # noqa: BLE001 # the rollback continues with the strict policy
        logger.warning("Could not check whether a degraded rollback is allowed: %s", error)
        return state


class Handover:
    """The handover of one service. ``stop_task``: see ``ports.ServiceSize.stop``."""

    def __init__(
        self,
        observer: Observer,
        raft: RaftControl,
        locks: VoteLocks,
        deployments: DeploymentReader,
        clock: Clock,
        policy: Policy,
        *,
        stop_task: Callable[[str, str], None],
    ) -> None:
        self._stop_task = stop_task
        self._observer = observer
        self._raft = raft
        self._locks = locks
        self._deployments = deployments
        self._clock = clock
        self._policy = policy

    def observe(self, deployment: str | None) -> ClusterState:
        """Observe nodes, votes, locks and the deployment. With ``None``, the result names the
        deployment that is in progress, if there is one."""
        if deployment is None:
            return ClusterState(self._observer.observe(None), False, self.busy())
        described = self._deployments.brief(deployment)
        over = why_superseded(self._deployments, described)
        stopped = described.progress is not Progress.RUNNING
        return ClusterState(
            self._observer.observe(deployment),
            stopped,
            superseded=over,
            allows_degraded=described.allows_degraded,
        )

    def busy(self) -> str:
        """The id of the deployment in progress; empty: there is none."""
        return self._deployments.active() or ""

    def act(self, planned: Iteration, state: ClusterState, deployment: str | None) -> StepResult:
        """Do the planned step, unless the deployment or a voter has changed since the observation,
        which may be minutes old if Lambda was throttled.

        If Raft refuses the step or does not reply, the result has the reason, and the next
        observation shows whether it was done. Raises ``Transient`` if AWS does not answer.
        """
        step, seen = planned.plan.step, state.cluster
        if step is None:
            return StepResult("")
        if (changed := self._changed(state, deployment)) is not None:
            return StepResult(changed)
        if back := self._reachable_again(step, seen):
            return StepResult(f"{comma_list(back)} started responding again")
        rolling_back = deployment is not None and planned.goal is Colour.BLUE
        if not rolling_back and (kept := self._kept_copy(step, seen)):
            return kept
        if step.kind is StepKind.ADMIT and (failure := self._depose_odd_leader(seen)):
            return StepResult(failure)
        deadline = self._clock.now() + (RETRY_SECONDS if step.kind in _MAY_BE_EARLY else 0)
        while True:
            if unreachable := self._unreachable(step, seen, admits_voter=planned.plan.admits_voter):
                return StepResult(f"{comma_list(unreachable)} stopped responding")
            try:
                self._do(step, _via(seen, planned.asked_before))
            except ChangeRefused as error:
                return StepResult(str(error))
            except Transient as error:
                if step.kind in OF_ECS:
                    raise
                if self._clock.now() >= deadline:
                    return StepResult(str(error))
                self._clock.sleep(TRY_EVERY_SECONDS)
            else:
                if step.kind is StepKind.ADMIT and planned.plan.promotes_next:
                    self._await_learner(step.address, _via(seen, 0)[:1])
                return StepResult("")

    def _kept_copy(self, step: Step, seen: ClusterObservation) -> StepResult | None:
        """Refuse a step that gives up a healthy voter's copy, unless the others are whole."""
        node = seen.node(step.address)
        gives_up = step.kind in (StepKind.REMOVE, StepKind.END)
        if not (gives_up and node and node.task and node in health_of(seen, self._policy).healthy):
            return None
        if alarm := kept_by_alarm(seen, node):
            return StepResult(alarm)
        copies = self._observer.compare(seen)
        if copies is None or copies.spares(node.address):
            return None
        green = [one.address for one in seen.nodes if one.colour is Colour.GREEN]
        why = copies.against_version(green) or copies.sentence
        return StepResult(why, copies_differ=copies.agreement is Agreement.DIFFER)

    def _depose_odd_leader(self, seen: ClusterObservation) -> str:
        """A new node copies the leader, so move leadership away from a copy that is known to be
        wrong. Returns why that failed; empty: it did not."""
        health = health_of(seen, self._policy)
        copies = self._observer.compare(seen)
        if not (copies and health.leader and copies.outvotes(health.leader.address)):
            return ""
        sound = [node for node in health.healthy if node.address not in copies.odd]
        try:
            if not sound:
                raise ChangeRefused("No voter has an intact copy of the data")
            self._raft.transfer(str(sound[0].raft_id), _via(seen, 0))
        except (ChangeRefused, Transient) as error:
            return (
                f"{copies.sentence} The affected node is the leader, so a new node would copy its "
                f"data. {error}"
            )
        return ""

    def _await_learner(self, address: str, leader: list[str]) -> None:
        """Wait briefly for a new learner's first answer, which saves an iteration and its pause of
        whole seconds. The next observation decides whether it may vote. The leader is asked too,
        because a learner cannot authenticate us."""
        asked, deadline = [*leader, address], self._clock.now() + STARTS_SECONDS
        while address not in self._raft.observe(asked).reports and self._clock.now() < deadline:
            self._clock.sleep(TRY_EVERY_SECONDS)

    def _changed(self, state: ClusterState, deployment: str | None) -> str | None:
        """What has changed about the deployment since the observation; ``None``: nothing."""
        if deployment is None:
            busy = self.busy()
            if busy == state.busy:
                return None
            return f"{busy or state.busy} has {'started' if busy else 'ended'} since the last poll"
        described = self._deployments.brief(deployment)
        over = why_superseded(self._deployments, described)
        if over != state.superseded:
            return over or f"{deployment} is managing the voters again"
        if (described.progress is not Progress.RUNNING) != state.stopped:
            return f"{deployment} has ended since the last poll ({described.progress.value})"
        return None

    def _reachable_again(self, step: Step, seen: ClusterObservation) -> list[str]:
        """The unreachable voters that the step gives up, and that answer now. It was planned as
        costing no healthy vote. A green task that loses its lock may stop at once."""
        removed = step.address if step.kind is StepKind.REMOVE else None
        released = step.tasks if step.kind is StepKind.RELEASE else ()
        unreachable = [
            node.address
            for node in seen.voters
            if node.task and node.report is None
            if node.address == removed or (node.task in released and node.colour is Colour.GREEN)
        ]
        answer = self._raft.observe(unreachable).reports if unreachable else {}
        return [address for address in unreachable if address in answer]

    def _unreachable(
        self, step: Step, seen: ClusterObservation, *, admits_voter: bool
    ) -> list[str]:
        """The voters that became unreachable since the step was planned, if it gives up a vote or a
        lock, or adds a vote that does not count yet. Without them it might be one vote too many."""
        weakens = admits_voter or step.kind in (StepKind.REMOVE, StepKind.RELEASE, StepKind.END)
        given_up = seen.node(step.address) if weakens else None
        if given_up is None or (step.kind is StepKind.REMOVE and given_up.report is None):
            return []
        others = [
            node.address
            for node in seen.voters
            if node.report and not (step.kind is StepKind.REMOVE and node is given_up)
        ]
        answer = self._raft.observe(others).reports
        return [address for address in others if address not in answer]

    def refreshed(self, last: FinalCheck, deployment: str) -> FinalCheck:
        """Return ``last``, or a new observation if ``last`` is stale."""
        fresh = self._clock.now() - last.at <= FRESH_SECONDS
        return last if fresh else self.final_check(deployment)

    def final_check(self, deployment: str) -> FinalCheck:
        """Whether every blue task may stop now."""
        state = self.observe(deployment)
        guard = termination_guard(state.cluster, Colour.BLUE, self._policy)
        found = HookResult(
            HANDOVER_STAGE,
            guard.decision is Decision.PROCEED and not state.stopped,
            WAS_STOPPED if state.stopped else guard.sentence,
            dict(to_json(guard.evidence)),
        )
        return FinalCheck(found, state.cluster, self._clock.now())

    def apply(self, step: Step, seen: ClusterObservation) -> None:
        """Try a step once, on a fresh observation. Raises ``ChangeRefused`` and ``Transient``."""
        self._do(step, _via(seen, 0))

    def _do(self, step: Step, via: list[str]) -> None:
        if step.kind in (StepKind.LOCK, StepKind.RELEASE):
            self._locks.apply(step)
        elif step.kind is StepKind.END:
            self._stop_task(str(step.task).rpartition("/")[2], _WHY_STOPPED)
        elif step.kind is StepKind.ADMIT:
            self._raft.admit(step.address, via)
        elif step.kind is StepKind.DONE:
            cast("Ready", self._raft).done(via)
        elif step.raft_id is None:
            raise ChangeRefused(
                f"{step.address} has no Raft member ID, which the {step.kind} step requires"
            )
        elif step.kind is StepKind.PROMOTE:
            self._raft.promote(step.raft_id, via)
        elif step.kind is StepKind.TRANSFER:
            self._raft.transfer(step.raft_id, via)
        elif step.kind is StepKind.DRAIN:
            cast("Draining", self._raft).drain(step.raft_id, via)
        else:
            self._raft.remove(step.raft_id, via)


def _via(seen: ClusterObservation, asked_before: int) -> list[str]:
    """The members to send a step to, in this order: the leader of the last term, then the others
    that answered.

    If a step was refused for long and there is no other way, the next member is asked first each
    time. A node that the others cannot reach may reach all of them, and admit a node where they do
    not.
    """
    members = [node for node in seen.nodes if node.report and node.role is not RaftRole.NON_MEMBER]
    via = [
        node.address
        for node in sorted(
            members,
            key=lambda node: (
                not (node.report and node.report.leader == node.raft_id),
                -(node.report.term if node.report else 0),
                node.address,
            ),
        )
    ]
    first = asked_before % len(via) if via else 0
    return via[first:] + via[:first]
