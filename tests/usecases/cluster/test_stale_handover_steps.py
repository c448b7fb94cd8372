"""Tests that a handover step is refused if the situation has changed since it was planned.

The observation (``look``) may be minutes old. ``StepResult("")`` means that the step wasn't
refused. ``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green
tasks g1 to g3, which aren't members yet, and the running deployment d-1 (see service.py).
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import Step, StepKind
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.handover_runs import POLICY, build_handover
from tests.usecases.service import DEPLOYMENT, MemoryService

OTHER = Deployment("d-2", DeploymentStatus.RUNNING)


class FakeService(MemoryService):
    """A service on which another deployment may be under way (``other``)."""

    other: Deployment | None = None

    def look(self, deployment: str) -> Deployment:
        return self.other if self.other and deployment == self.other.id else self.rollout

    def active(self) -> str | None:
        return self.other.id if self.other else super().active()


def end_deployment(service: FakeService, progress: DeploymentStatus) -> None:
    service.rollout = replace(service.rollout, progress=progress)


def plan_first_step(service: FakeService, deployment: str | None) -> tuple[Iteration, ClusterState]:
    """Return the first iteration, and the observation that it was planned from."""
    state = build_handover(service).observe(deployment)
    iteration = next_iteration(state, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert iteration.decision is IterationDecision.STEP
    return iteration, state


def perform_step(
    service: FakeService, iteration: Iteration, state: ClusterState, deployment: str | None
) -> StepResult:
    """Perform the step, and check that the locks or voters changed exactly if it wasn't refused."""
    before = (service.locked, service.voters())
    result = build_handover(service).act(iteration, state, deployment)
    assert ((service.locked, service.voters()) == before) is bool(result.refused)
    return result


def test_a_step_is_done_if_nothing_has_changed() -> None:
    service = FakeService()
    assert perform_step(service, *plan_first_step(service, DEPLOYMENT), DEPLOYMENT) == StepResult(
        ""
    )


def test_an_iteration_without_a_step_is_not_refused_after_a_stop() -> None:
    service = FakeService()
    found, look = plan_first_step(service, DEPLOYMENT)
    end_deployment(service, DeploymentStatus.STOPPED)
    idle = replace(found, plan=replace(found.plan, step=None))
    assert build_handover(service).act(idle, look, DEPLOYMENT) == StepResult("")


@pytest.mark.parametrize("progress", [DeploymentStatus.STOPPED, DeploymentStatus.FAILED])
def test_step_is_refused_if_the_deployment_ended_since_the_observation(
    progress: DeploymentStatus,
) -> None:
    service = FakeService()
    step, look = plan_first_step(service, DEPLOYMENT)
    end_deployment(service, progress)
    refused = perform_step(service, step, look, DEPLOYMENT).refused
    assert refused == f"{DEPLOYMENT} has ended since the last poll ({progress.value})"


def test_step_is_performed_if_the_deployment_ended_before_the_observation() -> None:
    service = FakeService()
    end_deployment(service, DeploymentStatus.STOPPED)
    assert perform_step(service, *plan_first_step(service, DEPLOYMENT), DEPLOYMENT) == StepResult(
        ""
    )


def test_step_is_refused_once_the_deployment_has_succeeded() -> None:
    service = FakeService()
    step, look = plan_first_step(service, DEPLOYMENT)
    end_deployment(service, DeploymentStatus.SUCCEEDED)
    assert "d-1 has already succeeded" in perform_step(service, step, look, DEPLOYMENT).refused


def test_step_is_refused_if_another_deployment_took_or_gave_up_control() -> None:
    service = FakeService()
    end_deployment(service, DeploymentStatus.STOPPED)
    step, look = plan_first_step(service, DEPLOYMENT)
    service.other = OTHER
    assert "d-2 is in progress" in perform_step(service, step, look, DEPLOYMENT).refused
    overtaken = replace(look, superseded="d-2 is under way: votes and locks are its own.")
    service.other = None
    assert (
        perform_step(service, step, overtaken, DEPLOYMENT).refused
        == f"{DEPLOYMENT} is managing the voters again"
    )


def test_reconciliation_step_is_refused_if_a_deployment_has_since_started_or_ended() -> None:
    service = FakeService()
    end_deployment(service, DeploymentStatus.SUCCEEDED)
    step, look = plan_first_step(service, None)
    service.other = OTHER
    assert perform_step(service, step, look, None).refused == "d-2 has started since the last poll"
    service.other = None
    busy = replace(look, busy="d-2")
    assert perform_step(service, step, busy, None).refused == "d-2 has ended since the last poll"
    assert perform_step(service, step, look, None) == StepResult("")


def run_until_step(
    service: FakeService, kind: StepKind
) -> tuple[Iteration, ClusterState, list[MemoryNode]]:
    """Run until a step of this kind is planned. Return its iteration, the observation, and the
    voters other than the step's target."""
    handover, iteration, result = build_handover(service), None, None
    while True:
        state = handover.observe(DEPLOYMENT)
        iteration = next_iteration(
            state, Colour.GREEN, iteration, result, service.raft.dialect, POLICY
        )
        step = iteration.plan.step
        if step is not None and step.kind is kind:
            other_voters = [
                voter for voter in service.cluster.voters() if voter.address != step.address
            ]
            return iteration, state, other_voters
        result = handover.act(iteration, state, DEPLOYMENT)
        service.clock.sleep(1)


@pytest.mark.parametrize("kind", [StepKind.REMOVE, StepKind.RELEASE])
@pytest.mark.parametrize("which", range(3))
def test_removal_or_release_is_refused_if_another_voter_stopped_responding(
    kind: StepKind, which: int
) -> None:
    """The step was planned with one more healthy voter, and may no longer be safe."""
    service = FakeService()
    step, look, rest = run_until_step(service, kind)
    rest[which].up = False
    silent = rest[which].address
    assert perform_step(service, step, look, DEPLOYMENT).refused == (f"{silent} stopped responding")


def test_a_removal_is_not_retried_after_another_voter_stops_responding() -> None:
    """The leader dies, and the next one would grant the removal seconds later."""
    service = FakeService()
    step, look, rest = run_until_step(service, StepKind.REMOVE)
    for one in rest:
        # Just reconnected, so the first attempt gets a retryable error.
        one.since = service.clock.now()
    leader = next(one for one in rest if one.raft_id == service.cluster.leader)
    sleep = service.clock.sleep

    def dies(seconds: float) -> None:
        leader.up = False
        sleep(seconds)

    service.clock.sleep = dies
    assert "stopped responding" in perform_step(service, step, look, DEPLOYMENT).refused


def test_removal_proceeds_if_only_the_voter_being_removed_stops_responding() -> None:
    service = FakeService()
    step, look, _ = run_until_step(service, StepKind.REMOVE)
    assert step.plan.step is not None
    gone = service.cluster.at(step.plan.step.address)
    assert gone is not None
    gone.up = False
    assert perform_step(service, step, look, DEPLOYMENT) == StepResult("")


@pytest.mark.parametrize(
    ("kind", "back", "refused"),
    [
        pytest.param(StepKind.REMOVE, "g1", True, id="remove a green voter"),
        pytest.param(StepKind.RELEASE, "g1", True, id="release a green voter"),
        pytest.param(StepKind.REMOVE, "b2", True, id="remove a blue voter"),
        pytest.param(StepKind.RELEASE, "b2", False, id="release a blue voter"),
        pytest.param(StepKind.LOCK, "g1", False, id="lock a green voter"),
    ],
)
def test_a_voter_that_responds_again_is_not_removed_or_if_green_released(
    kind: StepKind, back: str, refused: bool
) -> None:
    """A rollback would stop an unlocked green task, but not a blue one. ``back`` is the voter that
    recovers."""
    service = FakeService()
    step, _, _ = run_until_step(service, StepKind.REMOVE)
    voter = service.cluster.at(back)
    assert voter is not None
    voter.up = False
    look = build_handover(service).observe(DEPLOYMENT)
    (node,) = (one for one in look.cluster.voters if one.address == back)
    tasks = () if kind is StepKind.REMOVE else (str(node.task),)
    todo = Step(kind, back, node.raft_id, node.task, "It does not answer.", tasks)
    step = replace(step, plan=replace(step.plan, step=todo))
    voter.up = True
    said = f"{back} started responding again" if refused else ""
    assert build_handover(service).act(step, look, DEPLOYMENT) == StepResult(said)
    voter.up = False
    assert build_handover(service).act(step, look, DEPLOYMENT) == StepResult("")


def test_a_voter_whose_task_has_stopped_is_removed_without_polling_it_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Waiting for its response would only waste time."""
    service = FakeService()
    service.lock(["arn:b1", "arn:b2"], 120)
    service.kill("b3")
    step, look = plan_first_step(service, DEPLOYMENT)
    monkeypatch.setattr(service.raft, "observe", None)  # any poll would now raise
    assert perform_step(service, step, look, DEPLOYMENT) == StepResult("")
    assert service.voters() == {"b1", "b2"}
