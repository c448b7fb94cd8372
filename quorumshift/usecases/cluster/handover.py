"""Performs the handover's I/O: observes the cluster, applies the planned step, and checks whether
blue may stop.

A deployment is *superseded* once it no longer controls the votes and locks, for example because
another one has started. An ``ADMIT`` step adds a member, ``END`` stops the task of a leader that
can't transfer its leadership, and ``DONE`` undoes a ``DRAIN``.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import cast

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.degraded import excuse_full_database
from quorumshift.domain.cluster.health import Decision, assess_termination, evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import WAS_STOPPED, DeploymentStatus, HookResult
from quorumshift.domain.deployment.stop_records import DEGRADED_ROLLBACK, LOSSY_ROLLBACK
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.degraded import lacks_old_nodes
from quorumshift.domain.handover.memory import Iteration, StepResult
from quorumshift.domain.handover.steps import OF_ECS, Step, StepKind
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import comma_list
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader, Evidence
from quorumshift.ports.raft import Draining, LossyAdmission, RaftControl, Ready, RestoreTester
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.copy_checks import CopyChecks
from quorumshift.usecases.cluster.missing_rollback import confirm_left_on_green
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.retries import why_superseded

RETRY_SECONDS = 10.0
"""How long to retry a step that Raft rejects as too early, because its connections are too new or a
learner is still catching up. These are real seconds, as the cluster counts them."""
RETRY_INTERVAL_SECONDS = 0.1
LEARNER_START_SECONDS = 2.0
"""How long to wait for a new learner's first response. Later iterations wait for a slower
learner."""
_RETRIED_STEPS = (StepKind.ADMIT, StepKind.PROMOTE, StepKind.REMOVE)
"""The steps that Raft may refuse only because they come too early."""
_GIVES_UP_VOTE_OR_LOCK = (StepKind.REMOVE, StepKind.RELEASE, StepKind.END)
_STOP_REASON = "quorumshift: it leads a Raft that cannot move leadership, and has to leave"
"""What ECS shows as the reason."""
MAX_CHECK_AGE_SECONDS = 1.0
"""The greatest age of the observation on which blue is allowed to stop."""


@dataclass(frozen=True, slots=True)
class FinalCheck:
    """The result of checking whether the blue tasks may stop.

    ``result``: the hook's result, with its evidence.
    ``at``: when the observation of ``cluster`` was complete, in epoch seconds.
    """

    result: HookResult
    cluster: ClusterObservation
    at: float


def apply_rollback_overrides(
    state: ClusterState, deployment: str, evidence: Evidence, capabilities: Capabilities
) -> ClusterState:
    """Return ``state`` with ``allows_degraded`` or ``accepts_data_loss`` set if a replacing
    execution has asked, in the evidence log, to apply that option to this deployment's rollback.

    The log is read only if that could matter, so its outage delays no other rollback.
    """
    lacks_nodes = not state.allows_degraded and lacks_old_nodes(state.cluster)
    if not (state.stopped and (lacks_nodes or capabilities.has_own_snapshots)):
        return state
    try:
        records = evidence.read(deployment)
    except Exception as error:  # noqa: BLE001 # the rollback continues with the strict policy
        logger.warning("Could not check whether the rollback has an override: %s", error)
        return state
    return replace(
        state,
        allows_degraded=state.allows_degraded or DEGRADED_ROLLBACK in records,
        accepts_data_loss=LOSSY_ROLLBACK in records,
    )


def excuse_accepted_alarms(state: ClusterState) -> ClusterState:
    """Return ``state`` without the server's alarms that its deployment accepts, so that they don't
    block the handover."""
    if not state.allows_degraded:
        return state
    return replace(state, cluster=excuse_full_database(state.cluster))


class Handover:
    """Observes and changes one service's Raft membership.

    ``stop_task`` stops an ECS task, given its ID and a reason. ``CopyChecks`` describes ``tester``
    and ``requires_checksums``.
    """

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
        tester: RestoreTester | None = None,
        requires_checksums: bool = False,
    ) -> None:
        self.copies = CopyChecks(observer, raft.dialect, clock, policy, tester, requires_checksums)
        self._stop_task = stop_task
        self._observer = observer
        self._raft = raft
        self._locks = locks
        self._deployments = deployments
        self._clock = clock
        self._policy = policy

    def observe(self, deployment: str | None) -> ClusterState:
        """Observe the nodes, votes and locks, and whether the deployment was stopped or superseded.

        Between deployments, pass ``None``. The result then includes any deployment that has
        started.
        """
        if deployment is None:
            return ClusterState(
                self._observer.observe(deployment=None),
                stopped=False,
                busy=self.find_active_deployment(),
            )
        details = self._deployments.describe_briefly(deployment)
        superseded_reason = why_superseded(self._deployments, details)
        stopped = details.progress is not DeploymentStatus.RUNNING
        # ``undone_by`` is the ID of the deployment's rollback.
        if stopped and not (superseded_reason or details.undone_by):
            superseded_reason = self._explain_if_left_on_green(deployment)
        return ClusterState(
            self._observer.observe(deployment),
            stopped,
            superseded=superseded_reason,
            allows_degraded=details.allows_degraded,
            is_urgent=details.is_urgent,
            is_rollback=details.is_rollback,
            accepts_data_loss=details.accepts_data_loss and not stopped,
        )

    def _explain_if_left_on_green(self, deployment: str) -> str:
        """Return why the votes must not move back to blue, or an empty string if they may."""
        details = self._deployments.describe(deployment)
        if not confirm_left_on_green(details, self._observer, self._deployments, self._clock):
            return ""
        return (
            f"Deployment {deployment} ended without a rollback, and its tasks are the primary task "
            "set. The reconciler will move any remaining votes to them."
        )

    def find_active_deployment(self) -> str:
        """Return the ID of the deployment in progress, or an empty string if there is none."""
        return self._deployments.active() or ""

    def act(self, planned: Iteration, state: ClusterState, deployment: str | None) -> StepResult:
        """Apply the planned step, after checking that it's still safe.

        The observation may be minutes old if Lambda was throttled, so the step is refused if the
        deployment or a voter has changed since then.

        The result holds the reason for a refusal, and is empty on success. If Raft doesn't reply,
        the next observation shows whether the step took effect. Raises ``Transient`` if AWS doesn't
        respond.
        """
        step = planned.plan.step
        if step is None:
            return StepResult(refused="")
        tested = None
        is_untested = planned.goal is Colour.GREEN and planned.rollback_test is None
        # The test can take minutes, so it comes before the checks that the step is still safe.
        if deployment and is_untested and self.copies.is_rollback_test_due(step, state.cluster):
            details = self._deployments.describe_briefly(deployment)
            if (test := self.copies.test_rollback(details, state.cluster)).refused:
                return test
            tested = test.rollback_test
        return replace(self._act(step, planned, state, deployment), rollback_test=tested)

    def _act(
        self, step: Step, planned: Iteration, state: ClusterState, deployment: str | None
    ) -> StepResult:
        cluster = state.cluster
        if (changed := self._describe_deployment_change(state, deployment)) is not None:
            return StepResult(changed)
        if recovered := self._find_recovered_voters(step, cluster):
            return StepResult(f"{comma_list(recovered)} started responding again")
        rolling_back = deployment is not None and planned.goal is Colour.BLUE
        # A deployment's own override doesn't let its rollback damage the old copies.
        if (rolling_back and not state.stopped) or not self._raft.dialect.has_own_snapshots:
            state = replace(state, accepts_data_loss=False)
        if (checked := self.copies.check(step, state, rolling_back=rolling_back)).refused:
            return checked
        if step.kind is StepKind.ADMIT and (failure := self._replace_diverged_leader(cluster)):
            return StepResult(failure)
        deadline = self._clock.now() + (RETRY_SECONDS if step.kind in _RETRIED_STEPS else 0)
        while True:
            unreachable = self._find_newly_unreachable_voters(
                step, cluster, admits_voter=planned.plan.admits_voter
            )
            if unreachable:
                return StepResult(f"{comma_list(unreachable)} stopped responding")
            try:
                via = _list_members_to_contact(cluster, earlier_attempts=planned.asked_before)
                self._execute_step(step, via, accepts_data_loss=state.accepts_data_loss)
            except ChangeRefused as error:
                return StepResult(str(error))
            except Transient as error:
                if step.kind in OF_ECS:  # the step called ECS, not Raft
                    raise
                if self._clock.now() >= deadline:
                    return StepResult(str(error))
                self._clock.sleep(RETRY_INTERVAL_SECONDS)
            else:
                if step.kind is StepKind.ADMIT and planned.plan.promotes_next:
                    self._wait_for_learner(step.address, _list_members_to_contact(cluster)[:1])
                return checked

    def _replace_diverged_leader(self, cluster: ClusterObservation) -> str:
        """Transfer leadership if the leader's data differs from the majority's, because a new node
        would copy it.

        Returns the reason if the transfer fails, and an empty string otherwise.
        """
        health = evaluate_health(cluster, self._policy)
        comparison = self._observer.compare(cluster)
        if not (comparison and health.leader and comparison.outvotes(health.leader.address)):
            return ""
        # ``odd`` lists the members whose data differs.
        intact = [node for node in health.healthy if node.address not in comparison.odd]
        try:
            if not intact:
                raise ChangeRefused("No voter has an intact copy of the data")
            self._raft.transfer(str(intact[0].raft_id), _list_members_to_contact(cluster))
        except (ChangeRefused, Transient) as error:
            return (
                f"{comparison.sentence} The affected node is the leader, so a new node would "
                f"copy its data. {error}"
            )
        return ""

    def _wait_for_learner(self, address: str, leader: list[str]) -> None:
        """Wait briefly until a new learner responds, which saves the handover an iteration.

        The next observation decides whether the learner may vote. The leader is queried too,
        because a learner can't authenticate us.
        """
        addresses = [*leader, address]
        deadline = self._clock.now() + LEARNER_START_SECONDS
        while address not in self._raft.observe(addresses).reports and self._clock.now() < deadline:
            self._clock.sleep(RETRY_INTERVAL_SECONDS)

    def _describe_deployment_change(
        self, state: ClusterState, deployment: str | None
    ) -> str | None:
        """Describe how the deployment has changed since ``state`` was observed, or return ``None``.

        Between deployments (``None``), ``state.busy`` is the deployment that was active then, if
        any.
        """
        if deployment is None:
            active = self.find_active_deployment()
            if active == state.busy:
                return None
            verb = "started" if active else "ended"
            return f"{active or state.busy} has {verb} since the last poll"
        details = self._deployments.describe_briefly(deployment)
        superseded_reason = why_superseded(self._deployments, details)
        if superseded_reason != state.superseded:
            return superseded_reason or f"{deployment} is managing the voters again"
        has_ended = details.progress is not DeploymentStatus.RUNNING
        if has_ended != state.stopped:
            return f"{deployment} has ended since the last poll ({details.progress.value})"
        return None

    def _find_recovered_voters(self, step: Step, cluster: ClusterObservation) -> list[str]:
        """Return the unreachable voters that the step would remove or unlock, but that now respond.

        The plan assumed that losing them costs no healthy vote. Unlocking counts for a green task,
        because it may be stopped immediately.
        """
        removed = step.address if step.kind is StepKind.REMOVE else None
        released = step.tasks if step.kind is StepKind.RELEASE else ()
        unreachable = [
            node.address
            for node in cluster.voters
            if node.task and node.report is None
            if node.address == removed or (node.task in released and node.colour is Colour.GREEN)
        ]
        reports = self._raft.observe(unreachable).reports if unreachable else {}
        return [address for address in unreachable if address in reports]

    def _find_newly_unreachable_voters(
        self, step: Step, cluster: ClusterObservation, *, admits_voter: bool
    ) -> list[str]:
        """Return the voters that have stopped responding since the step was planned.

        This checks only steps that could cost the quorum without those voters: removing, unlocking
        or stopping a node, or adding a voter that hasn't started yet.

        Removing a node that was already unreachable (it has no ``report``) is exempt, because that
        costs no healthy vote.
        """
        reduces_margin = admits_voter or step.kind in _GIVES_UP_VOTE_OR_LOCK
        target = cluster.node(step.address) if reduces_margin else None
        if target is None or (step.kind is StepKind.REMOVE and target.report is None):
            return []
        others = [
            node.address
            for node in cluster.voters
            if node.report and not (step.kind is StepKind.REMOVE and node is target)
        ]
        reports = self._raft.observe(others).reports
        return [address for address in others if address not in reports]

    def recheck_if_stale(self, last_check: FinalCheck, deployment: str) -> FinalCheck:
        """Return ``last_check`` if it's recent, or check again whether the blue tasks may stop."""
        is_fresh = self._clock.now() - last_check.at <= MAX_CHECK_AGE_SECONDS
        return last_check if is_fresh else self.final_check(deployment)

    def final_check(self, deployment: str) -> FinalCheck:
        """Observe the cluster, and check that stopping every blue task now would keep the quorum.

        The check also fails if the deployment has been stopped.
        """
        state = excuse_accepted_alarms(self.observe(deployment))
        verdict = assess_termination(state.cluster, Colour.BLUE, self._policy)
        result = HookResult(
            HANDOVER_STAGE,
            verdict.decision is Decision.PROCEED and not state.stopped,
            WAS_STOPPED if state.stopped else verdict.sentence,
            dict(to_json(verdict.evidence)),
        )
        return FinalCheck(result, state.cluster, self._clock.now())

    def apply(self, step: Step, cluster: ClusterObservation) -> None:
        """Try a step once. ``cluster`` must be a fresh observation.

        Raises ``ChangeRefused`` and ``Transient``.
        """
        self._execute_step(step, _list_members_to_contact(cluster))

    def _execute_step(self, step: Step, via: list[str], *, accepts_data_loss: bool = False) -> None:
        """Make the ECS or Raft call for a step. ``via`` lists the members to contact, in order."""
        if step.kind in (StepKind.LOCK, StepKind.RELEASE):
            self._locks.apply(step)
        elif step.kind is StepKind.END:
            self._stop_task(arn_suffix(str(step.task)), _STOP_REASON)
        elif step.kind is StepKind.ADMIT and accepts_data_loss:
            cast("LossyAdmission", self._raft).admit(step.address, via, accepts_data_loss=True)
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


def _list_members_to_contact(cluster: ClusterObservation, earlier_attempts: int = 0) -> list[str]:
    """Return the addresses of the responding members, with the latest term's leader first.

    The list is rotated by ``earlier_attempts``, so a step that keeps being refused goes to a
    different member each time. In a one-way partition, that member may be able to add a node when
    the others can't.
    """
    members = [
        node for node in cluster.nodes if node.report and node.role is not RaftRole.NON_MEMBER
    ]
    addresses = [node.address for node in sorted(members, key=_rank_leader_first)]
    first = earlier_attempts % len(addresses) if addresses else 0
    return addresses[first:] + addresses[:first]


def _rank_leader_first(node: Node) -> tuple[bool, int, str]:
    """Return a sort key that puts nodes that claim to lead first, then those with higher terms."""
    claims_to_lead = node.report and node.report.leader == node.raft_id
    term = node.report.term if node.report else 0
    return not claims_to_lead, -term, node.address
