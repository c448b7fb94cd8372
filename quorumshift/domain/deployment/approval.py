"""Approvals, and the point after which an irreversible deployment cannot be rolled back.

It waits in a hook. That the hook has asked, and what the person said, stand in the deployment's
evidence.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, quorum
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import Deployment, HookResult, Progress, StageStatus

BEFORE_TRAFFIC, BEFORE_HANDOVER = APPROVALS = ("before-traffic", "before-handover")
"""The names of the pauses, in their order."""
HANDOVER_MINUTES = 15
"""How long the votes wait for a person. CodeDeploy gives the last hook one hour, and the handover
may need forty minutes of it."""
HOOK_MINUTES = 60
"""How long both engines wait for a hook that checks, with the approval that it asks for."""
_UNTIL = "until"
_TEST_URL = "testUrl"


@dataclass(frozen=True, slots=True)
class Pause:
    """Where a deployment can wait for a person.

    ``name``: as people write it.
    ``stage``: whose hook waits.
    ``asks``: the key of the hook's evidence that holds the id of its call. Each pause has its own:
    a command that took the last hook's call for the other one would end blue with all its votes.
    ``answer``: the name of the person's answer among those of the hooks.
    ``then``: what follows a yes, in words.
    """

    name: str
    stage: str
    asks: str
    answer: str
    then: str


TRAFFIC = Pause(
    BEFORE_TRAFFIC,
    "AfterAllowTestTraffic",
    "asksForApproval",
    "Approval",
    "users get the new version",
)
HANDOVER = Pause(
    BEFORE_HANDOVER,
    HANDOVER_STAGE,
    "asksForHandover",
    "HandoverApproval",
    "the votes move to green",
)
PAUSES = {pause.name: pause for pause in (TRAFFIC, HANDOVER)}
"""In their order."""


@dataclass(frozen=True, slots=True)
class Approval:
    """How one approval of a deployment stands.

    ``pause``: which one.
    ``question``: the id of the hook call that waits, empty with ECS. ``None``: nobody was asked.
    ``answer``: what a person said, if somebody has.
    ``until``: when a yes comes too late, in epoch seconds. ``None``: when the hook's time is up.
    ``test_url``: where a person can try green; empty: it is not known, or green has the users.
    """

    pause: Pause
    question: str | None = None
    answer: HookResult | None = None
    until: float | None = None
    test_url: str = ""

    @property
    def is_open(self) -> bool:
        """Whether the deployment waits for a person."""
        return self.question is not None and self.answer is None

    def is_late(self, at: float) -> bool:
        """Whether a yes at this time, in epoch seconds, would leave the handover too little."""
        return self.until is not None and at >= self.until


def approval_of(checks: Iterable[HookResult], pause: Pause | None = None) -> Approval:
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
    """What the hook found before the traffic, and that a person is asked now."""
    reason = f"{found.reason} After that, a person must approve it: `quorumshift approve`."
    asked = {TRAFFIC.asks: question} | ({_TEST_URL: test_url} if test_url else {})
    return replace(found, reason=reason, evidence={**found.evidence, **asked})


def asking_for_handover(question: str, at: float) -> HookResult:
    """That a person is asked about the votes, ``at`` epoch seconds. It does not have the hook's
    name, because the first result with that name counts as the handover's."""
    reason = "Green has all users. A person must approve the handover: `quorumshift approve`."
    evidence = {HANDOVER.asks: question, _UNTIL: at + HANDOVER_MINUTES * 60}
    return HookResult("BeforeHandover", True, reason, evidence)


def answered(pause: Pause, *, approved: bool, who: str, comment: str = "") -> HookResult:
    """What a person said."""
    said = f"{'approved' if approved else 'rejected'} by {who}"
    return HookResult(
        pause.answer, approved, f"{said}: {comment}" if comment else said, {"by": who}
    )


# Whether a deployment can still be undone if the old version cannot read what the new one stores.
#
# While an old voter is left, the cluster keeps to the old version. After that it may use the newer
# one, and then no old task can join it (etcd, "Upgrade etcd from v3.5 to v3.6", section Rollback).


def may_be_final(rollout: Deployment) -> bool:
    """Whether :func:`is_final` can be true, so that a look at the cluster is worth it."""
    return rollout.irreversible or rollout.unstoppable


def is_final(rollout: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether ``rollout`` runs and must go on to its end: it is irreversible and its last old voter
    has left, or the engine does not stop it any more.

    ``cluster``: as seen for this rollout. While the votes move and it is not known who votes, the
    answer is no.
    """
    if rollout.progress is not Progress.RUNNING:
        return False
    if rollout.unstoppable or not rollout.irreversible:
        return rollout.unstoppable
    stage = rollout.stage(HANDOVER_STAGE)
    if stage is not StageStatus.RUNNING:
        return stage is StageStatus.DONE
    if cluster is None or cluster.membership_unknown:
        return False
    voters = cluster.voters
    return bool(voters) and not any(node.colour is Colour.BLUE for node in voters)


def must_go_on(rollout: Deployment, cluster: ClusterObservation | None) -> bool:
    """Whether ``rollout`` runs, and it is safer to let it end than to stop it: it is final, or the
    engine is ending blue. Then too few blue tasks are left to take the votes back."""
    return is_final(rollout, cluster) or _blue_is_ending(rollout, cluster)


def _blue_is_ending(rollout: Deployment, cluster: ClusterObservation | None) -> bool:
    if rollout.progress is not Progress.RUNNING or cluster is None:
        return False
    blue = sum(node.colour is Colour.BLUE and bool(node.task) for node in cluster.nodes)
    return rollout.stage(HANDOVER_STAGE) is StageStatus.DONE and blue < quorum(
        cluster.desired_voters
    )
