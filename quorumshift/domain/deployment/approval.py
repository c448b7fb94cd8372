"""Manual approvals, and the point after which a deployment cannot be rolled back.

A deployment waits for an approval inside a hook. The request and the operator's decision are stored
in the deployment's evidence.

The engines' own pauses belong to the group or service, so they would also hold a rollback at night.
A message has no link that approves: that would need a public endpoint, and a token that every
reader has.
"""

from __future__ import annotations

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
HANDOVER_MINUTES = 15
"""How long the handover waits for an approval. CodeDeploy gives the last hook one hour, and the
handover may need forty minutes of it."""
HOOK_MINUTES = 60
"""How long both engines wait for a hook that runs checks, including its approval."""
_UNTIL = "until"
_TEST_URL = "testUrl"


@dataclass(frozen=True, slots=True)
class ApprovalPoint:
    """A point at which a deployment can wait for an approval.

    ``name``: as the operator types it.
    ``stage``: the stage whose hook waits.
    ``asks``: the key of the evidence that holds the id of the hook invocation. Each pause has its
    own key: passing the last hook by mistake would stop blue with all its votes.
    ``answer``: the name of the operator's decision among the hook results.
    ``then``: what follows an approval, in words.
    """

    name: str
    stage: str
    asks: str
    answer: str
    then: str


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

    ``pause``: where it is requested.
    ``question``: the id of the waiting hook invocation, empty with ECS; ``None``: not requested
    yet.
    ``answer``: the operator's decision, if there is one.
    ``until``: its deadline, in epoch seconds; ``None``: the hook's timeout.
    ``test_url``: where the operator can try green; empty if unknown, or if green has the traffic.
    """

    pause: ApprovalPoint
    question: str | None = None
    answer: HookResult | None = None
    until: float | None = None
    test_url: str = ""

    @property
    def is_open(self) -> bool:
        """Whether the deployment waits for an approval."""
        return self.question is not None and self.answer is None

    def is_late(self, at: float) -> bool:
        """Whether an approval at this time (epoch seconds) would leave the handover too little
        time."""
        return self.until is not None and at >= self.until


def approval_of(checks: Iterable[HookResult], pause: ApprovalPoint | None = None) -> Approval:
    """Read the evidence of one deployment. Without ``pause``: the latest one that has begun."""
    known = {check.name: check for check in checks}
    for each in [pause] if pause else reversed(PAUSES.values()):
        for check in known.values():
            if each.asks in check.evidence:
                question, until = str(check.evidence[each.asks]), check.evidence.get(_UNTIL)
                url = str(check.evidence.get(_TEST_URL, ""))
                return Approval(each, question, known.get(each.answer), until, url)
    return Approval(pause or TRAFFIC)


def asking(found: HookResult, question: str, test_url: str = "") -> HookResult:
    """Add the request for an approval to the result of the hook before the traffic shift."""
    reason = f"{found.reason} Approval is required to continue: run `quorumshift approve`."
    asked = {TRAFFIC.asks: question} | ({_TEST_URL: test_url} if test_url else {})
    return replace(found, reason=reason, evidence={**found.evidence, **asked})


def asking_for_handover(question: str, at: float) -> HookResult:
    """Build the record that the handover's approval was requested ``at`` (epoch seconds). It is not
    named after the hook, because the first result with that name counts as the handover's."""
    reason = "All traffic is on green. To start the handover, run `quorumshift approve`."
    evidence = {HANDOVER.asks: question, _UNTIL: at + HANDOVER_MINUTES * 60}
    return HookResult("BeforeHandover", True, reason, evidence)


def answered(pause: ApprovalPoint, *, approved: bool, who: str, comment: str = "") -> HookResult:
    """Build the record of the operator's decision."""
    said = f"{'approved' if approved else 'rejected'} by {who}"
    return HookResult(
        pause.answer, approved, f"{said}: {comment}" if comment else said, {"by": who}
    )


def may_be_final(deployment: Deployment) -> bool:
    """Whether ``is_final`` can be true, so that it is worth observing the cluster."""
    return deployment.irreversible or deployment.unstoppable


def is_final(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether a running deployment can no longer be rolled back: it is irreversible and its last
    old voter has left, or the engine refuses to stop it.

    While an old voter remains, the cluster stays on the old version. After that it may upgrade, and
    then no old task can join it (etcd, "Upgrade etcd from v3.5 to v3.6", section Rollback).

    Returns false if the votes are moving and the membership of ``cluster`` is unknown.
    """
    if deployment.progress is not DeploymentStatus.RUNNING:
        return False
    if deployment.unstoppable or not deployment.irreversible:
        return deployment.unstoppable
    stage = deployment.stage(HANDOVER_STAGE)
    if stage is not StageStatus.RUNNING:
        return stage is StageStatus.DONE
    if cluster is None or cluster.membership_unknown:
        return False
    voters = cluster.voters
    return bool(voters) and not any(node.colour is Colour.BLUE for node in voters)


def is_unsafe_to_stop(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether it is safer to let a running deployment finish than to stop it: it is final, or too
    few blue tasks are left to take the votes back."""
    return (
        is_final(deployment, cluster)
        or _blue_is_ending(deployment, cluster)
        or _degraded_blue_has_failed(deployment, cluster)
    )


def _degraded_blue_has_failed(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether green votes in an ``allowDegraded`` deployment, and blue can't form a quorum again.

    A blue task that isn't ready doesn't count, because the old version may never start.
    """
    if not deployment.allows_degraded or deployment.progress is not DeploymentStatus.RUNNING:
        return False
    if cluster is None or cluster.membership_unknown:
        return False
    ready_blue = sum(node.colour is Colour.BLUE and node.ready for node in cluster.nodes)
    green_votes = any(node.colour is Colour.GREEN for node in cluster.voters)
    return green_votes and ready_blue < quorum(cluster.desired_voters)


def _blue_is_ending(deployment: Deployment, cluster: ClusterObservation | None) -> bool:
    if deployment.progress is not DeploymentStatus.RUNNING or cluster is None:
        return False
    blue = sum(node.colour is Colour.BLUE and bool(node.task) for node in cluster.nodes)
    return deployment.stage(HANDOVER_STAGE) is StageStatus.DONE and blue < quorum(
        cluster.desired_voters
    )
