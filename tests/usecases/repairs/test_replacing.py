"""Tests ``quorumshift replace``, which replaces one node without a deployment.

``build_idle_service(3)`` has the voters b1 to b3 (Raft IDs 1 to 3, and b1 leads) and no running
deployment. Its ``size`` is the desired count (see service.py). The new task is n1. A replacement is
``MOVING`` while in progress, ``LEFT`` once the old node has left, and ``LATE`` after its timeout.
"""

from dataclasses import replace

import pytest

from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.domain.cluster.observation import Replacement, quorum
from quorumshift.domain.cluster.replacement import REPLACEMENT_TIMEOUT_SECONDS, ReplacementProgress
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.repairs.reconcile import NodeReplacer
from tests.adapters.aws.ecs.fake_scalable_target import FakeScalableTarget
from tests.usecases.handover_runs import (
    POLICY,
    FakeServiceSize,
    build_idle_service,
    build_node_replacer,
    finish_replacement,
    run_reconciliation,
)
from tests.usecases.service import MemoryService


def begin_replacement(service: MemoryService, replacer: NodeReplacer, address: str) -> None:
    size = service.size
    replacer.begin(Replacement(f"arn:{address}", size, service.clock.now()))


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize(
    "leaves",
    [pytest.param("b1", id="the leader leaves"), pytest.param("b2", id="a follower leaves")],
)  # b1 leads
def test_the_new_task_votes_before_the_replaced_node_leaves(size: int, leaves: str) -> None:
    service = build_idle_service(size)
    run_reconciliation(service)
    replacer, ecs = build_node_replacer(service)
    begin_replacement(service, replacer, leaves)
    assert service.size == size + 1
    fewest = size

    def watch() -> None:
        nonlocal fewest
        voters = service.cluster.voters()
        fewest = min(fewest, len(voters))
        assert sum(node.up for node in voters) >= quorum(len(voters))
        assert {node.address for node in voters} >= {leaves} or "n1" in service.voters()

    assert run_reconciliation(service, meddle=watch).decision is IterationDecision.DONE
    assert leaves not in service.voters()
    assert fewest == size
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.LEFT
    assert service.size == size
    assert set(service.tasks) == service.voters() == service.locked
    assert leaves not in service.tasks
    assert ecs.started == 1  # only one new task was started
    assert finish_replacement(service, replacer, POLICY) is None
    assert service.deeds == ["suspend", "resume"]  # auto scaling


def test_an_unresponsive_node_can_be_replaced() -> None:
    service = build_idle_service(3)
    run_reconciliation(service)
    silent = service.cluster.at("b3")
    assert silent is not None
    silent.up = False
    replacer, _ = build_node_replacer(service)
    begin_replacement(service, replacer, "b3")
    service.clock.sleep(POLICY.stabilisation_seconds)
    assert run_reconciliation(service).decision is IterationDecision.DONE
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.LEFT
    assert service.voters() == set(service.tasks) == {"b1", "b2", "n1"}


def test_replacement_times_out_and_restores_the_desired_count_if_no_task_starts() -> None:
    service = build_idle_service(3)
    run_reconciliation(service)
    replacer, ecs = build_node_replacer(service)
    ecs.starts = False
    begin_replacement(service, replacer, "b2")
    run_reconciliation(service)
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.MOVING
    assert service.voters() == {"b1", "b2", "b3"}
    began = service.replacement
    assert began is not None
    service.replacement = replace(began, since=began.since - REPLACEMENT_TIMEOUT_SECONDS - 1)
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.LATE
    assert (service.size, service.replacement) == (3, None)
    assert service.voters() == set(service.tasks) == {"b1", "b2", "b3"}


@pytest.mark.parametrize("shown", ["ours", "none", "another"])
def test_following_a_replacement_clears_the_record_only_if_it_is_the_same_replacement(
    shown: str,
) -> None:
    """``shown`` is the record that the observation contains: this one, none, or another task's."""
    service = build_idle_service(3)
    run_reconciliation(service)
    replacer, _ = build_node_replacer(service)
    begin_replacement(service, replacer, "b2")
    ours = service.replacement
    assert ours is not None
    record = {"ours": ours, "none": None, "another": replace(ours, task="arn:gone")}[shown]

    def follow() -> ReplacementProgress | None:
        seen = Observer(service, service.raft, service.clock, POLICY).observe(None)
        return replacer.follow(ours, replace(seen, replacement=record), POLICY)

    assert follow() is ReplacementProgress.MOVING
    service.kill("b2")
    assert follow() is ReplacementProgress.LEFT
    assert (service.replacement is None) is (shown == "ours")


def test_a_desired_count_changed_during_the_replacement_is_kept() -> None:
    service = build_idle_service(3)
    run_reconciliation(service)
    replacer, ecs = build_node_replacer(service)
    begin_replacement(service, replacer, "b2")
    service.size = 5
    ecs.adjust()
    run_reconciliation(service)
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.LEFT
    assert service.size == 5
    assert "b2" not in service.tasks


def test_replacement_suspends_scaling_and_does_not_stop_an_already_stopped_task() -> None:
    service, scaling = (
        build_idle_service(3),
        ServiceScaling(FakeScalableTarget().api, "cluster", "sample"),
    )
    ecs = FakeServiceSize(service)
    ecs.stop = lambda task, reason: service.deeds.append(task)  # records any stopped task
    replacer = NodeReplacer(ecs, scaling)
    begin_replacement(service, replacer, "b2")
    assert scaling.suspended_for() == "replace-arn:b2"
    service.kill("b2")
    assert finish_replacement(service, replacer, POLICY) is ReplacementProgress.LEFT
    assert (scaling.suspended_for(), service.deeds) == (None, [])
