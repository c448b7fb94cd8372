"""Tests how vote locks are taken, renewed and released.

``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green tasks g1
to g3, which aren't members yet, and the running deployment d-1 (see service.py). ECS protects at
most the desired count of tasks.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from tests.usecases.service import DEPLOYMENT, MemoryService

POLICY = Policy()
LOCK_SECONDS = POLICY.lock_minutes * 60


def build_vote_locks(service: MemoryService, policy: Policy = POLICY) -> VoteLocks:
    observer = Observer(service, service.raft, service.clock, policy)
    return VoteLocks(observer, service, policy)


@pytest.mark.parametrize(("size", "needed"), [(3, 2), (5, 3)])
def test_a_quorum_is_locked_with_the_leader_in_it(size: int, needed: int) -> None:
    service = MemoryService(size)
    seen = build_vote_locks(service).lock_quorum(DEPLOYMENT)
    assert {node.address for node in seen.nodes if node.locked_until} == service.locked
    assert len(service.locked) == needed
    assert "b1" in service.locked


def test_locking_twice_changes_nothing() -> None:
    service = MemoryService()
    build_vote_locks(service).lock_quorum(DEPLOYMENT)
    before = service.locked
    build_vote_locks(service).lock_quorum(DEPLOYMENT)
    assert service.locked == before


def test_leftover_locks_on_non_voters_do_not_prevent_locking_a_quorum() -> None:
    service = MemoryService()
    service.lock(["arn:g1", "arn:g2", "arn:g3"], 120)
    build_vote_locks(service).lock_quorum(DEPLOYMENT)
    assert len(service.locked & service.voters()) == 2


def test_failing_to_lock_a_quorum_is_an_error_unless_allow_unlocked_is_set() -> None:
    service = MemoryService()
    service.lock = lambda tasks, minutes: None  # ECS ignores every lock request
    with pytest.raises(ChangeRefused, match="only 0 of the 2 voters"):
        build_vote_locks(service).lock_quorum(DEPLOYMENT)
    # With allow_unlocked, the same failure doesn't raise.
    build_vote_locks(service, replace(POLICY, allow_unlocked=True)).lock_quorum(DEPLOYMENT)


@dataclass
class ServiceWithRacingHandover(MemoryService):
    """A handover takes the vote of b3, and then its lock, just before b3 is locked again."""

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        if "b3" in self.voters():
            self.raft.remove("3", ["b1"])
            self.release(["arn:b3"])
        super().lock(tasks, minutes)


@pytest.mark.parametrize("left", [10, LOCK_SECONDS])
def test_a_task_that_loses_its_vote_meanwhile_does_not_stay_locked(left: float) -> None:
    """Otherwise CodeDeploy couldn't stop the blue task until its lock expired, hours later.
    ``left`` is the seconds left on the locks."""
    service = ServiceWithRacingHandover()
    for address in ("b2", "b3"):
        until = service.clock.now() + left
        service.tasks[address] = replace(service.tasks[address], locked_until=until)
    ours, seen = (
        build_vote_locks(service),
        Observer(service, service.raft, service.clock, POLICY).observe(None),
    )
    if left < 3600:  # the locks are about to expire
        ours.step_towards_quorum(seen)
    else:
        ours.renew(seen)
    assert service.locked == {"b2"}
    assert service.tasks["b2"].locked_until == service.clock.now() + LOCK_SECONDS


def test_lock_error_lists_the_tasks_that_were_protected_outside_quorumshift() -> None:
    service = MemoryService()
    for address in ("g1", "g2"):
        service.protect(address, service.clock.now() + 50_000)
    with pytest.raises(
        ChangeRefused, match=r"at most 3 tasks.*, and scale-in protection on g1, g2 was set outside"
    ):
        build_vote_locks(service).lock_quorum(DEPLOYMENT)
    assert service.locked == {"b1", "g1", "g2"}  # the leader got the only free slot


def test_unresponsive_nodes_cause_a_retryable_error_rather_than_a_lock_error() -> None:
    """The hook should retry, instead of reporting that ECS protects too few tasks."""
    service = MemoryService()

    def silence(tasks: object, minutes: int) -> None:
        for node in service.cluster.nodes.values():
            node.up = False

    service.lock = silence
    with pytest.raises(Transient, match="no node returned the member list"):
        build_vote_locks(service).lock_quorum(DEPLOYMENT)


def test_all_locks_are_released_when_reconcile_is_off() -> None:
    service = MemoryService()
    service.lock(["arn:b1", "arn:g2"], 120)
    policy = replace(POLICY, reconcile=False)
    observer = Observer(service, service.raft, service.clock, policy)
    for _ in range(2):
        build_vote_locks(service, policy).keep_only_needed_locks(observer.observe(None))
        assert service.locked == set()
