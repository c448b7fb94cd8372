"""Tests how approvals are stored in the evidence log, and when a rollback becomes impossible.

Both the Lambda functions and the CLI read the approvals. ``cluster()`` is an observation of the
healthy blue voters b1 to b3, and g1, g2 and so on are green tasks (see
tests/domain/cluster_builder.py).
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    TRAFFIC,
    Approval,
    add_approval_request,
    build_approval_decision,
    build_handover_approval_request,
    find_approval,
    is_past_rollback,
    is_unsafe_to_stop,
    may_be_unsafe_to_stop,
)
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    HookResult,
    StageStatus,
)
from quorumshift.domain.execution_state import DeployState
from tests.domain.cluster_builder import cluster


def test_a_traffic_approval_is_logged_in_the_format_that_every_release_reads() -> None:
    asked = add_approval_request(
        HookResult(TRAFFIC.stage, True, "Fine.", {"requests": 9}), "hook-1"
    )
    assert asked == HookResult(
        "AfterAllowTestTraffic",
        True,
        "Fine. Approval is required to continue: run `quorumshift approve`.",
        {"requests": 9, "asksForApproval": "hook-1"},
    )
    yes = build_approval_decision(TRAFFIC, approved=True, who="ada")
    assert yes == HookResult("Approval", True, "approved by ada", {"by": "ada"})
    assert find_approval((asked, yes)) == Approval(TRAFFIC, "hook-1", yes)


def test_a_handover_approval_is_logged_in_the_format_that_every_release_reads() -> None:
    asked, yes = (
        build_handover_approval_request("hook-2", 100),
        build_approval_decision(HANDOVER, approved=True, who="ada"),
    )
    assert (asked.name, asked.passed, yes.name) == ("BeforeHandover", True, "HandoverApproval")
    # The request at time 100 expires after 15 minutes.
    assert asked.evidence == {"asksForHandover": "hook-2", "until": 1000}
    assert find_approval((asked, yes)) == Approval(HANDOVER, "hook-2", yes, 1000)
    assert find_approval((asked, yes), TRAFFIC) == find_approval(()) == Approval(TRAFFIC)


# When an irreversible deployment can no longer be rolled back.


GREEN = ("g1", "g2", "g3")


def build_irreversible_deployment(stage: StageStatus) -> Deployment:
    """Build a running deployment whose handover stage has the status ``stage``."""
    stages = (DeploymentStage("AfterAllowTraffic", stage),)
    return Deployment("d-1", DeploymentStatus.RUNNING, stages, irreversible=True)


@pytest.mark.parametrize(
    ("stage", "voters", "final"),
    [
        (StageStatus.PENDING, ("b1", "b2", "b3"), False),
        (StageStatus.RUNNING, ("b1", "b2", "b3"), False),
        (StageStatus.RUNNING, ("b3", *GREEN), False),
        (StageStatus.RUNNING, (), False),  # no voters are known
        (StageStatus.RUNNING, GREEN, True),
        (StageStatus.DONE, GREEN, True),
        (StageStatus.FAILED, GREEN, False),  # the failed hook causes a rollback
    ],
)
def test_irreversible_deployment_is_past_rollback_once_the_last_blue_voter_has_left(
    stage: StageStatus, voters: tuple[str, ...], final: bool
) -> None:
    seen = cluster(green=GREEN, voters=voters)
    assert is_past_rollback(build_irreversible_deployment(stage), seen) is final
    assert not is_past_rollback(
        replace(build_irreversible_deployment(stage), irreversible=False), seen
    )
    assert not is_past_rollback(
        replace(build_irreversible_deployment(stage), progress=DeploymentStatus.STOPPED), seen
    )


def test_an_unconfirmed_member_list_allows_rollback_until_the_handover_is_done() -> None:
    moving = build_irreversible_deployment(StageStatus.RUNNING)
    assert not is_past_rollback(moving, None)
    for membership in (MemberListSource.LOCAL, MemberListSource.UNKNOWN):
        seen = cluster(green=GREEN, voters=GREEN, membership=membership)
        assert not is_past_rollback(moving, seen)
        assert is_past_rollback(build_irreversible_deployment(StageStatus.DONE), seen)


def test_deployment_is_irreversible_only_if_requested_and_the_revision_changes() -> None:
    def is_irreversible(data):
        return DeployState.read(data).irreversible

    request = {"deploymentConfig": "any", "irreversible": True}
    declared = {"request": request, "revision": {"from": "a:1", "to": "a:2"}}
    assert is_irreversible(declared)
    assert not is_irreversible({**declared, "revision": {"from": "a:2", "to": "a:2"}})
    assert not is_irreversible({**declared, "request": {}})
    assert not is_irreversible({**declared, "revision": None})
    assert not is_irreversible({})


@pytest.mark.parametrize("irreversible", [True, False])
def test_an_unstoppable_deployment_is_past_rollback(irreversible: bool) -> None:
    ending = Deployment(
        "d-1", DeploymentStatus.RUNNING, irreversible=irreversible, unstoppable=True
    )
    assert may_be_unsafe_to_stop(ending)
    assert is_past_rollback(ending, None)


def test_stopping_is_unsafe_if_too_few_blue_tasks_remain_after_the_handover() -> None:
    seen = cluster(green=GREEN, voters=GREEN)
    nodes = (replace(one, ready=one.address not in ("b1", "b2")) for one in seen.nodes)
    few = replace(seen, nodes=tuple(nodes))
    done = replace(build_irreversible_deployment(StageStatus.DONE), irreversible=False)
    assert is_unsafe_to_stop(done, few)
    assert not is_unsafe_to_stop(done, seen)
    assert not is_unsafe_to_stop(done, None)
    assert is_unsafe_to_stop(replace(done, stages=()), few)  # green votes
    assert not is_unsafe_to_stop(replace(done, stages=()), replace(few, nodes=few.nodes[:3]))
    assert not is_unsafe_to_stop(replace(done, progress=DeploymentStatus.STOPPED), few)
