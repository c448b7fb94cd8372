"""Finds the gaps in the guard: whatever keeps quorumshift from protecting the quorum.

The periodic reconciler notifies the operator of them and counts them for an alarm. ``status`` and
``doctor`` show the same list.

The alarm fires for these causes, listed by mode:

- Both: The quorum is lost, or no node returns the member list
- Both: The desired count is below ``raft.minimum_voters``
- Both: A voter can't be locked, because something else is using task protection in the service
- Both: A tag that records a lock or a node replacement can't be read
- Both: The reconciler is failing. ``status`` and ``doctor`` only show this once a lock is halfway
  to expiry
- Guard: An ECS service has been deleted, or the nodes now belong to a different cluster
- Guard: A voter runs outside the guarded services, so it isn't locked
- Guard: The DynamoDB table can't be read
- Guard: The locks are about to expire during a held deployment
- Blue/green: A deployment is running without quorumshift's lifecycle hooks
- Blue/green: During a rollback, three attempts to make the blue tasks voters again have failed
- Blue/green: Between deployments, traffic isn't reaching the right tasks
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState, find_lost_quorum
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.lock_record import MOST_MINUTES
from quorumshift.domain.handover.locks import (
    has_external_protection,
    has_our_lock,
    is_locked,
    locked,
)
from quorumshift.domain.text import and_list

METRIC = "GuardGaps"
"""How many gaps a run of the periodic reconciler has left."""
QUORUM_LOST = "quorum-lost"
MEMBERSHIP_UNKNOWN = "membership-unknown"
RECOVER_ADVICE = (
    "do not stop any tasks; run `quorumshift recover`, which asks before making changes"
)


@dataclass(frozen=True, slots=True)
class ProtectionGap:
    """One reason why the quorum is not guarded."""

    code: str
    """Its name, which stays the same while it lasts."""
    cause: str
    """What was observed."""
    fix: str
    """What the operator should do."""
    deadline: float | None = None
    """When the first vote lock expires, in epoch seconds; ``None``: act now."""

    @property
    def advice(self) -> str:
        """What to do, and by when."""
        if self.deadline is None:
            return f"act now: {self.fix}"
        at = datetime.fromtimestamp(self.deadline, UTC)
        return f"act before the first lock expires at {at:%Y-%m-%d %H:%M} UTC: {self.fix}"

    @property
    def sentence(self) -> str:
        """The cause and the advice."""
        return f"{self.cause}. {self.advice[0].upper()}{self.advice[1:]}."


def find_gaps(
    seen: ClusterObservation, policy: Policy, unguarded: str = ""
) -> tuple[ProtectionGap, ...]:
    """Return the gaps that one observation shows. ``unguarded``: the id of a deployment that runs
    without our hooks, or empty."""
    found = (
        _membership(seen),
        _without_hooks(unguarded) if unguarded else None,
        _too_few_tasks(seen, policy) or _not_renewed(seen, policy) or _no_slots(seen, policy),
        _unreadable(seen) if seen.unreadable else None,
    )
    return tuple(gap for gap in found if gap)


def needs_hooks(deployment: Deployment, seen: ClusterObservation) -> bool:
    """Whether somebody else started this deployment, and it is past its first hook. If no hook has
    left evidence by then, it has none. ``seen``: as observed for this deployment."""
    foreign = deployment.revision is None and not (deployment.undoes or deployment.creates_service)
    installs = any(node.colour is Colour.GREEN for node in seen.nodes)
    return foreign and installs and deployment.progress is DeploymentStatus.RUNNING


def cannot_observe(error: str) -> ProtectionGap:
    """Return the gap for a run of the periodic reconciler that has failed as a whole."""
    fix = (
        "run `quorumshift doctor` and check https://health.aws.amazon.com. Existing locks remain "
        "valid for half of raft.lock_minutes"
    )
    return ProtectionGap(
        "cannot-observe", f"The periodic reconciler failed: {error.rstrip('. ')}", fix
    )


def as_deployed(policy: Policy, look: ClusterState) -> Policy:
    """Return the policy with the duration of the locks that the functions take. A guard of 0.2.0
    does not say it, and had the default of blue/green."""
    is_old = look.release and look.release.version == "0.2.0"
    usual = Policy().lock_minutes if is_old and policy.lock_minutes == MOST_MINUTES else None
    return replace(policy, lock_minutes=look.lock_minutes or usual or policy.lock_minutes)


def _membership(seen: ClusterObservation) -> ProtectionGap | None:
    if lost := find_lost_quorum(seen):
        cause = f"Quorum lost: only {len(lost.answering)} of {lost.voters} voters responded"
        return ProtectionGap(
            QUORUM_LOST, cause, "leave all tasks running and run `quorumshift recover`"
        )
    if not seen.membership_unknown or not any(node.ready for node in seen.nodes):
        return None
    why = " ".join(seen.unknown).rstrip(". ") or "no node responded"
    fix = "run `quorumshift doctor` to check that the Lambda functions can reach the nodes"
    return ProtectionGap(MEMBERSHIP_UNKNOWN, f"Cannot read the member list: {why}", fix)


def _without_hooks(deployment: str) -> ProtectionGap:
    return ProtectionGap(
        f"no-hooks-{deployment}",
        f"Deployment {deployment} is running without quorumshift's lifecycle hooks, so the votes "
        "will not be handed over to the new tasks",
        "keep the voters locked. If none of the new tasks is a voter, stop the deployment and "
        "roll it back. If it is too late for that, follow `quorumshift plan` to move the votes "
        "manually",
    )


def _unreadable(seen: ClusterObservation) -> ProtectionGap:
    return ProtectionGap(
        "unreadable-tag",
        f"Cannot parse tag {and_list(seen.unreadable)}, so the lock or replacement that it tracks "
        "is no longer managed",
        "deploy the stacks with the quorumshift version that wrote the tag. Alternatively, delete "
        "the tag and manually remove the task protection or extra task that it tracks",
    )


def _too_few_tasks(seen: ClusterObservation, policy: Policy) -> ProtectionGap | None:
    """Report too low a desired count: ECS protects, and renews, no more tasks than that."""
    least = min(2 if seen.declared else policy.minimum_voters, len(seen.voters))
    if seen.desired >= least:
        return None
    return ProtectionGap(
        "too-few-tasks",
        f"The desired count is {seen.desired} but the cluster has {len(seen.voters)} voters, so "
        "their locks cannot be renewed and ECS will stop voters",
        f"set the service's desired count to at least {policy.minimum_voters}",
        first_expiry(seen),
    )


def _not_renewed(seen: ClusterObservation, policy: Policy) -> ProtectionGap | None:
    """Report overdue locks: a working periodic reconciler renews them before half their time."""
    half = seen.at + policy.lock_minutes * 30
    ours = (node for node in seen.voters if has_our_lock(node, seen.at))
    late = [node.address for node in ours if (node.locked_until or 0) < half]
    if not late or not policy.reconcile:
        return None
    fix = (
        "check the logs of the periodic reconciler (the Keep Lambda function) and make sure that "
        "its schedule is enabled"
    )
    cause = f"The lock on {and_list(late)} was not renewed"
    return ProtectionGap("not-renewed", cause, fix, first_expiry(seen))


def _no_slots(seen: ClusterObservation, policy: Policy) -> ProtectionGap | None:
    """Report a lack of lock slots. During a deployment the handover decides that."""
    tasks = [node for node in seen.nodes if node.task]
    exposed = [n.address for n in tasks if n in seen.voters and not is_locked(n, seen.at)]
    others = [
        n.address for n in tasks if n not in seen.voters and has_external_protection(n, seen.at)
    ]
    full = len(locked(seen)) >= seen.desired
    idle = all(node.colour is Colour.BLUE for node in tasks)
    if not (exposed and others and full and idle and policy.reconcile) or seen.membership_unknown:
        return None
    return ProtectionGap(
        "no-slots",
        f"Cannot lock {and_list(exposed)}. ECS protects at most {seen.desired} tasks, and another "
        f"user or tool has protected {and_list(others)}",
        "remove that protection (aws ecs update-task-protection)",
    )


def first_expiry(seen: ClusterObservation) -> float | None:
    """Return when the first vote lock expires. Without a member list, any task may be a voter."""
    held = (node for node in seen.voters or seen.nodes if is_locked(node, seen.at))
    return min((node.locked_until or 0 for node in held), default=None)
