"""Tests how the observer polls the cluster until it can decide on its health.

``wait_until_healthy`` needs one healthy poll, and ``wait_until_steady`` needs two that are the
stabilisation time apart. ``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1
leads), the green tasks g1 to g3, which aren't members yet, and the running deployment d-1 (see
service.py).

Their argument is the deployment ID, or ``None`` between deployments. ``_election_at`` is the time
of the next election, so 1e9 means never.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, RaftMember, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import (
    ClusterUnsafe,
    ClusterUnsettled,
    Transient,
)
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.cluster.observer import PAUSE, HealthWait, Observer, require_healthy
from tests.domain.strategies import fleet
from tests.usecases.handover_runs import add_external_member
from tests.usecases.service import DEPLOYMENT, MemoryService

POLICY = Policy(stabilisation_seconds=5, settle_deadline_seconds=20)


def build_observer(service: MemoryService, policy: Policy = POLICY) -> Observer:
    return Observer(service, service.raft, service.clock, policy)


def test_wait_until_steady_takes_the_stabilisation_time_on_a_healthy_cluster() -> None:
    service = MemoryService(green=False)
    began = service.clock.now()
    seen = build_observer(service).wait_until_steady(None)
    assert seen.verdict.decision is Decision.PROCEED
    assert service.clock.now() - began == pytest.approx(5)
    assert require_healthy(seen, "nothing was deployed") == seen


def count_polls(service: MemoryService) -> list[int]:
    """Return a list whose only element counts the polls of the service from now on."""
    poll_count, roster = [0], service.roster

    def look(deployment: str | None) -> Roster:
        poll_count[0] += 1
        return roster(deployment)

    service.roster = look
    return poll_count


def test_wait_until_healthy_polls_a_healthy_cluster_once_without_pausing() -> None:
    service = MemoryService(green=False)
    looks, began = count_polls(service), service.clock.now()
    assert build_observer(service).wait_until_healthy(None).verdict.decision is Decision.PROCEED
    assert looks == [1]
    assert service.clock.now() - began < 0.5


def test_judge_once_polls_only_once_even_if_a_voter_is_down() -> None:
    service = MemoryService(green=False)
    service.kill("b3")
    looks = count_polls(service)
    seen = build_observer(service).judge_once(None)
    assert (looks, seen.verdict.decision) == ([1], Decision.ABORT)
    assert len(seen.observation.nodes) == 3


def test_wait_until_steady_times_out_after_the_stabilisation_time_plus_the_deadline() -> None:
    service = MemoryService(green=False)
    service.cluster.leader = None
    service.cluster._election_at = 1e9
    began = service.clock.now()
    assert build_observer(service).wait_until_steady(None).verdict.decision is Decision.WAIT
    assert service.clock.now() - began == pytest.approx(5 + 20, abs=1)


def test_wait_until_steady_waits_for_an_election_to_finish() -> None:
    service = MemoryService(green=False)
    service.cluster.leader = None
    service.cluster._election_at = service.clock.now() + 3
    assert build_observer(service).wait_until_steady(None).verdict.decision is Decision.PROCEED


def test_a_leader_change_between_polls_restarts_the_stabilisation_time() -> None:
    service = MemoryService(green=False)
    sleep = service.clock.sleep
    moved: list[bool] = []

    def move(seconds: float) -> None:
        sleep(seconds)
        if seconds == 5 and not moved:
            moved.append(True)
            service.raft.transfer("2", ["b1"])

    service.clock.sleep = move
    began = service.clock.now()
    assert build_observer(service).wait_until_steady(None).verdict.decision is Decision.PROCEED
    assert service.clock.now() - began > 10  # two stabilisation times


def test_a_missing_voter_aborts_after_two_polls_without_waiting_for_the_deadline() -> None:
    service = MemoryService(green=False)
    service.kill("b3")
    looks, began = count_polls(service), service.clock.now()
    seen = build_observer(service).wait_until_steady(None)
    assert (looks, seen.verdict.decision) == ([2], Decision.ABORT)
    assert service.clock.now() - began < 2
    with pytest.raises(ClusterUnsafe, match=r"nothing was deployed: .*b3"):
        require_healthy(seen, "nothing was deployed")


def test_a_leaderless_cluster_is_reported_as_unsettled_at_the_deadline() -> None:
    service = MemoryService(green=False)
    service.cluster.leader = None
    service.cluster._election_at = 1e9
    seen = build_observer(service).wait_until_healthy(None)
    assert seen.verdict.decision is Decision.WAIT
    with pytest.raises(ClusterUnsettled, match="timed out waiting for the cluster to stabilize"):
        require_healthy(seen, "nothing was deployed")


def test_a_throttled_poll_is_retried() -> None:
    service = MemoryService(green=False)
    roster, left = service.roster, [2]

    def throttled(deployment: str | None) -> Roster:
        if left[0]:
            left[0] -= 1
            raise Transient("rate exceeded")
        return roster(deployment)

    service.roster = throttled
    assert build_observer(service).wait_until_healthy(None).verdict.decision is Decision.PROCEED
    assert left == [0]


WELL, DEAD, LEADERLESS = fleet(3, 0), fleet(3, 0, silent="b3"), fleet(3, 0, leader="")


@pytest.mark.parametrize(
    ("shown", "decision"),
    [
        ([DEAD, WELL], Decision.PROCEED),
        ([DEAD, DEAD, WELL], Decision.ABORT),
        ([LEADERLESS, DEAD, WELL], Decision.PROCEED),
        ([DEAD, LEADERLESS, DEAD, WELL], Decision.PROCEED),
    ],
)
def test_health_wait_aborts_only_after_two_consecutive_polls_with_a_dead_voter(
    shown: list[ClusterObservation], decision: Decision
) -> None:
    service = MemoryService(green=False)
    looks = iter(shown)
    first = service.raft.dialect.limited_contract
    settling = HealthWait(lambda _: next(looks), first, service.clock, POLICY)
    assert settling.wait_until_healthy(None).verdict.decision is decision


def test_a_settle_deadline_of_zero_allows_only_one_poll() -> None:
    service = MemoryService(green=False)
    looks = iter([LEADERLESS])
    first = service.raft.dialect.limited_contract
    hasty = Policy(settle_deadline_seconds=0)
    seen = HealthWait(lambda _: next(looks), first, service.clock, hasty).wait_until_healthy(None)
    assert seen.verdict.decision is Decision.WAIT


def test_a_poll_that_keeps_failing_raises_its_error_at_the_deadline() -> None:
    service = MemoryService(green=False)
    looks = [0]

    def throttled(deployment: str | None) -> ClusterObservation:
        looks[0] += 1
        raise Transient("slow down")

    began = service.clock.now()
    first = service.raft.dialect.limited_contract
    with pytest.raises(Transient, match="slow down"):
        HealthWait(throttled, first, service.clock, POLICY).wait_until_healthy(None)
    assert service.clock.now() - began == pytest.approx(20)
    assert looks == [20 / PAUSE + 1]


def test_a_stopping_voter_is_still_recognized_as_one_of_the_services_tasks() -> None:
    service = MemoryService(green=False)
    service.interrupt("b3")
    seen = build_observer(service).observe(None)
    assert ([node.stopping for node in seen.voters], seen.unknown) == ([False, False, True], ())


def test_an_external_learner_that_uses_up_the_learner_limit_is_reported() -> None:
    service = MemoryService(green=False)
    add_external_member(service, RaftRole.LEARNER)
    service.raft.dialect = replace(service.raft.dialect, learners_in_all=1)
    (doubt,) = build_observer(service).observe(None).unknown
    assert doubt.startswith(
        "e1 is a learner outside this service, and the server's learner limit is 1"
    )


@pytest.mark.parametrize(("meant", "seats"), [(None, 3), (DEPLOYMENT, 5)])
def test_a_recent_scale_in_delays_adding_voters_only_between_deployments(
    meant: str | None, seats: int
) -> None:
    """``meant`` is the deployment being observed, and ``seats`` the desired number of voters. Five
    of the six tasks should vote (``odd``), and three do so now."""
    service = MemoryService(green=False)
    roster = replace(service.roster(None), desired=6, scaled_in=0.0)
    service.roster = lambda deployment: roster
    assert (
        build_observer(service, replace(POLICY, voters="odd")).observe(meant).desired_voters
        == seats
    )


def test_a_member_labelled_as_a_read_replica_is_not_polled(monkeypatch: pytest.MonkeyPatch) -> None:
    service, asked = MemoryService(green=False), []
    view = service.raft.observe(list(service.tasks))
    view = replace(view, members=(*view.members, RaftMember("9", "e1", RaftRole.LEARNER, True)))
    monkeypatch.setattr(service.raft, "observe", lambda whom: asked.extend(whom) or view)
    assert build_observer(service).observe(None).read_replicas == ("e1",)
    assert asked == list(service.tasks)


@pytest.mark.parametrize("unchecked", [True, False])
def test_a_newcomer_without_a_container_health_check_must_pass_the_health_path(unchecked) -> None:
    service = MemoryService()
    roster = service.roster(DEPLOYMENT)
    roster = replace(roster, tasks=tuple(replace(t, unchecked=unchecked) for t in roster.tasks))
    asked = []

    def passes(address):
        asked.append(address)
        return address != "g2"

    observer = Observer(service, service.raft, service.clock, POLICY, passes_health_path=passes)
    unready = [node.address for node in observer.of_roster(roster).nodes if not node.ready]
    assert (sorted(asked), unready) == ((["g1", "g2", "g3"], ["g2"]) if unchecked else ([], []))
