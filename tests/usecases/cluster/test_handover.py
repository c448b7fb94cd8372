"""Tests what a handover observes, where it sends a step, and how long it retries the step.

``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green tasks g1
to g3, which aren't members yet, and the running deployment d-1 (see service.py).
"""

from dataclasses import dataclass, replace

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.usecases.cluster.handover import (
    LEARNER_START_SECONDS,
    MAX_CHECK_AGE_SECONDS,
    RETRY_SECONDS,
    Handover,
)
from tests.domain.strategies import ETCD
from tests.usecases.handover_runs import POLICY, build_handover
from tests.usecases.service import DEPLOYMENT, MemoryService


@dataclass
class Service(MemoryService):
    """A service in which another deployment (``runs``) may be in progress."""

    runs: str | None = None

    def active(self) -> str | None:
        return self.runs or super().active()

    def describe(self, deployment: str) -> Deployment:
        return (
            self.rollout
            if deployment == DEPLOYMENT
            else Deployment(deployment, DeploymentStatus.RUNNING)
        )

    def describe_briefly(self, deployment: str) -> Deployment:
        return self.describe(deployment)

    def ends(self, progress: DeploymentStatus) -> None:
        self.rollout = replace(self.rollout, progress=progress)


def build_iteration_with_step(service: MemoryService, state: ClusterState, step: Step) -> Iteration:
    iteration = next_iteration(state, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    return replace(iteration, plan=replace(iteration.plan, step=step))


@pytest.mark.parametrize(
    "progress", [DeploymentStatus.STOPPED, DeploymentStatus.FAILED, DeploymentStatus.SUCCEEDED]
)
def test_observation_reports_stopped_once_the_deployment_has_ended(
    progress: DeploymentStatus,
) -> None:
    service = Service()
    assert not build_handover(service).observe(DEPLOYMENT).stopped
    service.ends(progress)
    assert build_handover(service).observe(DEPLOYMENT).stopped


def test_observation_reports_when_another_deployment_has_taken_over() -> None:
    service = Service()
    assert build_handover(service).observe(DEPLOYMENT).superseded == ""
    service.ends(DeploymentStatus.STOPPED)
    assert build_handover(service).observe(DEPLOYMENT).superseded == ""
    service.runs = "d-9"
    assert "d-9 is in progress" in build_handover(service).observe(DEPLOYMENT).superseded


def test_observation_between_deployments_reports_a_newly_running_deployment() -> None:
    service = Service()
    service.ends(DeploymentStatus.SUCCEEDED)
    look = build_handover(service).observe(None)
    assert (look.stopped, look.busy, look.superseded) == (False, "", "")
    service.runs = "d-9"
    look = build_handover(service).observe(None)
    assert (look.stopped, look.busy, look.superseded) == (False, "d-9", "")


class RefusingRaft:
    """A cluster that refuses every change."""

    dialect = ETCD

    def __init__(self, error: Exception) -> None:
        self.error = error
        self.tries = 0

    def __getattr__(self, name: str) -> object:
        def refuse(*args: object) -> None:
            self.tries += 1
            raise self.error

        return refuse


def build_handover_with_raft(service: MemoryService, raft: object) -> Handover:
    handover = build_handover(service)
    handover._raft = raft
    return handover


@pytest.mark.parametrize(
    ("kind", "error", "patience"),
    [
        (StepKind.ADMIT, Transient("not yet"), RETRY_SECONDS),
        (StepKind.PROMOTE, Transient("not yet"), RETRY_SECONDS),
        (StepKind.REMOVE, Transient("not yet"), RETRY_SECONDS),
        (StepKind.TRANSFER, Transient("not yet"), 0),
        (StepKind.ADMIT, ChangeRefused("never"), 0),
    ],
)
def test_transient_errors_are_retried_except_for_transfers_and_refusals_are_not(
    kind: StepKind, error: Exception, patience: float
) -> None:
    """``patience`` is how many seconds the step is retried for."""
    service = Service()
    look = build_handover(service).observe(DEPLOYMENT)
    raft, began = RefusingRaft(error), service.clock.now()
    step = Step(kind, "g1", "1", "arn:g1", "it is its turn")
    act = build_handover_with_raft(service, raft).act(
        build_iteration_with_step(service, look, step), look, DEPLOYMENT
    )
    assert act.refused == str(error)
    assert service.clock.now() - began == pytest.approx(patience, abs=1)
    assert (raft.tries > 1) == (patience > 0)


@pytest.mark.parametrize("kind", [StepKind.PROMOTE, StepKind.TRANSFER, StepKind.REMOVE])
def test_a_step_on_a_member_needs_its_raft_id(kind: StepKind) -> None:
    service = Service()
    look = build_handover(service).observe(DEPLOYMENT)
    raft = RefusingRaft(RuntimeError("asked"))
    step = Step(kind, "g1", None, "arn:g1", "it is its turn")
    act = build_handover_with_raft(service, raft).act(
        build_iteration_with_step(service, look, step), look, DEPLOYMENT
    )
    assert "g1 has no Raft member ID" in act.refused
    assert raft.tries == 0


@pytest.mark.parametrize(
    ("asked_before", "order"),
    [
        pytest.param(0, "b4 b2 b3 b1", id="first attempt"),
        pytest.param(1, "b2 b3 b1 b4", id="after one refusal"),
        pytest.param(6, "b3 b1 b4 b2", id="after six refusals"),
    ],
)
def test_a_step_is_sent_to_the_newest_leader_first_and_rotates_after_refusals(
    asked_before: int, order: str
) -> None:
    """b4 leads, b2 still thinks that it leads, b1 lags, and b5 doesn't respond. ``asked_before``
    counts the earlier refusals, and ``says`` holds each node's leader ID and term."""
    service = Service(5)
    look = build_handover(service).observe(DEPLOYMENT)
    turn = build_iteration_with_step(
        service, look, Step(StepKind.ADMIT, "g1", None, "arn:g1", "it is its turn")
    )
    says = {"b1": ("2", 1), "b2": ("2", 1), "b3": ("4", 2), "b4": ("4", 2)}
    nodes = []
    for node in look.cluster.nodes:
        said = says.get(node.address)
        report = (
            replace(node.report, leader=said[0], term=said[1]) if said and node.report else None
        )
        nodes.append(replace(node, report=report))
    look = replace(look, cluster=replace(look.cluster, nodes=tuple(nodes)))
    sent: list[str] = []
    service.raft.admit = lambda address, via: sent.extend(via)
    build_handover(service).act(replace(turn, asked_before=asked_before), look, DEPLOYMENT)
    assert sent == order.split()


@pytest.mark.parametrize(
    ("before", "since", "refused"),
    [
        pytest.param("3", "", "", id="another voter was already down"),
        pytest.param("", "2", "b2 stopped responding", id="the released voter has just gone down"),
    ],
)
def test_release_is_refused_only_if_a_voter_went_down_since_the_observation(
    before: str, since: str, refused: str
) -> None:
    """That includes the voter being released. ``before`` and ``since`` are the Raft IDs that go
    down before and after the observation."""
    service = Service()
    for raft_id in before:
        service.cluster.nodes[raft_id].up = False
    look = build_handover(service).observe(DEPLOYMENT)
    for raft_id in since:
        service.cluster.nodes[raft_id].up = False
    turn = build_iteration_with_step(
        service, look, Step(StepKind.RELEASE, "b2", "2", "arn:b2", "it is its turn")
    )
    assert build_handover(service).act(turn, look, DEPLOYMENT).refused == refused


def test_final_check_is_repeated_only_when_stale() -> None:
    service = Service()
    last = build_handover(service).final_check(DEPLOYMENT)
    service.clock.sleep(MAX_CHECK_AGE_SECONDS)
    assert build_handover(service).recheck_if_stale(last, DEPLOYMENT) == last
    service.clock.sleep(0.1)
    assert build_handover(service).recheck_if_stale(last, DEPLOYMENT).at == service.clock.now()


@pytest.mark.parametrize(
    ("learners", "starts", "waits"),
    [(1, 0, 0), (1, 0.5, 0.5), (1, 60, LEARNER_START_SECONDS), (3, 60, 0)],
)
def test_admission_waits_briefly_for_the_learner_if_only_one_is_allowed_at_a_time(
    learners: int, starts: float, waits: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That learner is promoted next. It ``starts`` after some seconds, and ``waits`` is the
    expected delay."""
    service = Service()
    handover, observe = build_handover(service), service.raft.observe
    dialect = replace(service.raft.dialect, learners_at_a_time=learners)
    began, asked = service.clock.now(), []

    def starting(addresses: list[str]) -> object:
        asked.append(addresses)
        if learner := service.cluster.at("g1"):
            learner.up = service.clock.now() - began >= starts
        return observe(addresses)

    monkeypatch.setattr(service.raft, "observe", starting)
    while not service.cluster.at("g1"):
        look = handover.observe(DEPLOYMENT)
        turn = next_iteration(look, Colour.GREEN, None, None, dialect, POLICY)
        assert handover.act(turn, look, DEPLOYMENT).refused == ""
    assert service.clock.now() - began == pytest.approx(waits)
    # Only the wait for the learner polls just the leader and g1.
    assert (asked[-1] == ["b1", "g1"]) is (learners == 1)
