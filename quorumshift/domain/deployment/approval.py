"""Manual approvals, and the point after which a deployment cannot be rolled back.

A deployment waits for an approval inside a hook, at an approval point (a *pause*). The request and
the operator's decision are stored as hook results in the evidence log.

The engines' own pauses aren't used: they apply to the whole deployment group or service, so they
would also block an unattended rollback. Notifications have no approval link, which would need a
public endpoint and a token that every recipient could use.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, quorum
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    HookResult,
    StageStatus,
)

BEFORE_TRAFFIC, BEFORE_HANDOVER = APPROVALS = ("before-traffic", "before-handover")
"""The names of the pauses, in their order."""
HANDOVER_APPROVAL_MINUTES = 15
"""How long the handover waits for an approval. CodeDeploy gives the last hook one hour, and the
handover may need forty minutes of it."""
HOOK_MINUTES = 60
"""How long both engines wait for a hook that runs checks, including its approval."""
_UNTIL = "until"
_TEST_URL = "testUrl"


@dataclass(frozen=True, slots=True)
class ApprovalPoint:
    """A point at which a deployment can wait for an approval.

    ``name``: the name that the operator types.
    ``stage``: the stage whose hook waits.
    ``request_key``: the evidence key for the waiting hook invocation's ID. Each point has its own
    key, because passing the last hook by mistake would stop blue while it has all the votes.
    ``decision_name``: the name of the hook result that records the operator's decision.
    ``effect``: tells the operator what happens after the approval.
    """

    name: str
    stage: str
    request_key: str
    decision_name: str
    effect: str


TRAFFIC = ApprovalPoint(
    BEFORE_TRAFFIC,
    "AfterAllowTestTraffic",
    "asksForApproval",
    "Approval",
    "users get the new version",
)
HANDOVER = ApprovalPoint(
    BEFORE_HANDOVER,
    HANDOVER_STAGE,
    "asksForHandover",
    "HandoverApproval",
    "the votes move to green",
)
PAUSES = {pause.name: pause for pause in (TRAFFIC, HANDOVER)}
"""The pauses by name, in the order in which they occur."""


@dataclass(frozen=True, slots=True)
class Approval:
    """The state of one approval.

    ``pause``: the point at which the deployment waits.
    ``invocation_id``: identifies the waiting hook invocation. It's empty with ECS, and ``None`` if
    the approval hasn't been requested yet.
    ``answer``: the operator's decision, if there is one.
    ``until``: the deadline in epoch seconds, or ``None`` if only the hook's timeout applies.
    ``test_url``: where the operator can try green. It's empty if unknown, or if green has traffic.
    """

    pause: ApprovalPoint
    invocation_id: str | None = None
    answer: HookResult | None = None
    until: float | None = None
    test_url: str = ""

    @property
    def is_open(self) -> bool:
        """Whether the deployment waits for an approval."""
        return self.invocation_id is not None and self.answer is None

    def is_late(self, at: float) -> bool:
        """Whether an approval at this time (epoch seconds) would leave the handover too little
        time."""
        return self.until is not None and at >= self.until


def find_approval(checks: Iterable[HookResult], pause: ApprovalPoint | None = None) -> Approval:
    """Return the state of the approval at ``pause``, from a deployment's hook results. Without
    ``pause``, use the latest point at which an approval has been requested."""
    results = {check.name: check for check in checks}
    for point in [pause] if pause else reversed(PAUSES.values()):
        for check in results.values():
            if point.request_key in check.evidence:
                invocation_id = str(check.evidence[point.request_key])
                until = check.evidence.get(_UNTIL)
                url = str(check.evidence.get(_TEST_URL, ""))
                return Approval(point, invocation_id, results.get(point.decision_name), until, url)
    return Approval(pause or TRAFFIC)


def add_approval_request(result: HookResult, invocation_id: str, test_url: str = "") -> HookResult:
    """Add the request for an approval to the result of the hook before the traffic shift."""
    reason = f"{result.reason} Approval is required to continue: run `quorumshift approve`."
    request = {TRAFFIC.request_key: invocation_id} | ({_TEST_URL: test_url} if test_url else {})
    return replace(result, reason=reason, evidence={**result.evidence, **request})


def build_handover_approval_request(invocation_id: str, at: float) -> HookResult:
    """Build the record that the handover's approval was requested ``at`` (epoch seconds). It is not
    named after the hook, because the first result with that name counts as the handover's."""
    reason = "All traffic is on green. To start the handover, run `quorumshift approve`."
    evidence = {HANDOVER.request_key: invocation_id, _UNTIL: at + HANDOVER_APPROVAL_MINUTES * 60}
    return HookResult("BeforeHandover", passed=True, reason=reason, evidence=evidence)


def build_approval_decision(
    pause: ApprovalPoint, *, approved: bool, who: str, comment: str = ""
) -> HookResult:
    """Build the record of the operator's decision."""
    decision = f"{'approved' if approved else 'rejected'} by {who}"
    return HookResult(
        pause.decision_name,
        approved,
        f"{decision}: {comment}" if comment else decision,
        {"by": who},
    )


def may_be_unsafe_to_stop(deployment: Deployment) -> bool:
    """Whether green may have votes, so that it's worth observing the cluster before a stop."""
    has_reached_handover = deployment.stage(HANDOVER_STAGE) is not StageStatus.PENDING
    is_running = deployment.progress is DeploymentStatus.RUNNING
    return is_running and (
        has_reached_handover or deployment.unstoppable or deployment.starts_empty
    )


def is_past_rollback(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether a running deployment can no longer be rolled back: it is irreversible and its last
    old voter has left, or the engine refuses to stop it.

    While an old voter remains, the cluster stays on the old version. After that it may upgrade, and
    then no old task can join it (etcd, "Upgrade etcd from v3.5 to v3.6", section Rollback).

    Returns false if the votes are moving and the membership of ``cluster`` is unknown.
    """
    if deployment.progress is not DeploymentStatus.RUNNING:
        return False
    if deployment.unstoppable:
        return True
    if not deployment.irreversible:
        return False
    stage = deployment.stage(HANDOVER_STAGE)
    if stage is not StageStatus.RUNNING:
        return stage is StageStatus.DONE
    if cluster is None or cluster.membership_unknown:
        return False
    voters = cluster.voters
    return bool(voters) and not any(node.colour is Colour.BLUE for node in voters)


def is_unsafe_to_stop(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether it's safer to let a running deployment finish than to stop it, because it can't be
    rolled back or too few blue tasks are left to take the votes back."""
    return is_past_rollback(deployment, cluster) or has_blue_failed(deployment, cluster)


def has_blue_failed(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether green votes in a running deployment, and blue can't form a quorum again.

    A blue task that isn't ready doesn't count, because the old version may never start.
    """
    if deployment.progress is not DeploymentStatus.RUNNING or cluster is None:
        return False
    green_voters = sum(node.colour is Colour.GREEN for node in cluster.voters)
    # If the leader was blue, nobody can confirm the member list until green has elected another.
    needed = quorum(len(cluster.voters)) if cluster.membership_unknown else 1
    green_votes = green_voters >= needed or deployment.stage(HANDOVER_STAGE) is StageStatus.DONE
    ready_blue = sum(node.colour is Colour.BLUE and node.ready for node in cluster.nodes)
    return green_votes and ready_blue < quorum(cluster.desired_voters)
