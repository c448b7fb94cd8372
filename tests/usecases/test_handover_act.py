"""A step is done only if nothing has changed since the observation, which may be minutes old."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import Step, StepKind
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.handover_runs import POLICY, machine
from tests.usecases.service import DEPLOYMENT, MemoryService

OTHER = Deployment("d-2", DeploymentStatus.RUNNING)


class Engine(MemoryService):
    """A service on which another deployment may be under way (``other``)."""

    other: Deployment | None = None

    def look(self, deployment: str) -> Deployment:
        return self.other if self.other and deployment == self.other.id else self.rollout

    def active(self) -> str | None:
        return self.other.id if self.other else super().active()


def ends(service: Engine, progress: DeploymentStatus) -> None:
    service.rollout = replace(service.rollout, progress=progress)


def planned(service: Engine, deployment: str | None) -> tuple[Iteration, ClusterState]:
    """The first step, and the look that it was planned from."""
    look = machine(service).observe(deployment)
    found = next_iteration(look, Colour.GREEN, None, None, service.raft.dialect, POLICY)
    assert found.decision is IterationDecision.STEP
    return found, look


def act(service: Engine, step: Iteration, look: ClusterState, deployment: str | None) -> StepResult:
    """Do the step. If it is refused, nothing may have been done."""
    before = (service.locked, service.voters())
    done = machine(service).act(step, look, deployment)
    assert ((service.locked, service.voters()) == before) is bool(done.refused)
    return done


def test_a_step_is_done_if_nothing_has_changed() -> None:
    service = Engine()
    assert act(service, *planned(service, DEPLOYMENT), DEPLOYMENT) == StepResult("")


def test_without_a_step_nothing_is_done() -> None:
    service = Engine()
    found, look = planned(service, DEPLOYMENT)
    ends(service, DeploymentStatus.STOPPED)
    idle = replace(found, plan=replace(found.plan, step=None))
    assert machine(service).act(idle, look, DEPLOYMENT) == StepResult("")


@pytest.mark.parametrize("progress", [DeploymentStatus.STOPPED, DeploymentStatus.FAILED])
def test_a_deployment_that_ended_since_the_look_refuses_the_step(
    progress: DeploymentStatus,
) -> None:
    service = Engine()
    step, look = planned(service, DEPLOYMENT)
    ends(service, progress)
    refused = act(service, step, look, DEPLOYMENT).refused
    assert refused == f"{DEPLOYMENT} has ended since the last poll ({progress.value})"


def test_a_deployment_that_ended_before_the_look_does_not() -> None:
    service = Engine()
    ends(service, DeploymentStatus.STOPPED)
    assert act(service, *planned(service, DEPLOYMENT), DEPLOYMENT) == StepResult("")


def test_after_a_success_no_step_back_is_done() -> None:
    service = Engine()
    step, look = planned(service, DEPLOYMENT)
    ends(service, DeploymentStatus.SUCCEEDED)
    assert "d-1 has already succeeded" in act(service, step, look, DEPLOYMENT).refused


def test_another_deployment_that_began_refuses_the_step() -> None:
    service = Engine()
    ends(service, DeploymentStatus.STOPPED)
    step, look = planned(service, DEPLOYMENT)
    service.other = OTHER
    assert "d-2 is in progress" in act(service, step, look, DEPLOYMENT).refused
    overtaken = replace(look, superseded="d-2 is under way: votes and locks are its own.")
    service.other = None
    assert (
        act(service, step, overtaken, DEPLOYMENT).refused
        == f"{DEPLOYMENT} is managing the voters again"
    )


def test_between_deployments_one_that_began_or_ended_refuses_the_step() -> None:
    service = Engine()
    ends(service, DeploymentStatus.SUCCEEDED)
    step, look = planned(service, None)
    service.other = OTHER
    assert act(service, step, look, None).refused == "d-2 has started since the last poll"
    service.other = None
    busy = replace(look, busy="d-2")
    assert act(service, step, busy, None).refused == "d-2 has ended since the last poll"
    assert act(service, step, look, None) == StepResult("")


def until(service: Engine, kind: StepKind) -> tuple[Iteration, ClusterState, list[MemoryNode]]:
    """The turn that does the first step of this kind, and the voters that it does not concern."""
    handover, found, done = machine(service), None, None
    while True:
        look = handover.observe(DEPLOYMENT)
        found = next_iteration(look, Colour.GREEN, found, done, service.raft.dialect, POLICY)
        step = found.plan.step
        if step is not None and step.kind is kind:
            rest = [one for one in service.cluster.voters() if one.address != step.address]
            return found, look, rest
        done = handover.act(found, look, DEPLOYMENT)
        service.clock.sleep(1)


@pytest.mark.parametrize("kind", [StepKind.REMOVE, StepKind.RELEASE])
@pytest.mark.parametrize("which", range(3))
def test_no_vote_or_lock_is_given_up_if_another_voter_fell_silent(
    kind: StepKind, which: int
) -> None:
    """The step was planned with one voter more, and might now be one too many."""
    service = Engine()
    step, look, rest = until(service, kind)
    rest[which].up = False
    silent = rest[which].address
    assert act(service, step, look, DEPLOYMENT).refused == (f"{silent} stopped responding")


def test_a_removal_is_not_retried_after_another_voter_stops_responding() -> None:
    """The leader dies, and the next one would grant the removal seconds later."""
    service = Engine()
    step, look, rest = until(service, StepKind.REMOVE)
    for one in rest:
        one.since = service.clock.now()
    leader = next(one for one in rest if one.raft_id == service.cluster.leader)
    sleep = service.clock.sleep

    def dies(seconds: float) -> None:
        leader.up = False
        sleep(seconds)

    service.clock.sleep = dies
    assert "stopped responding" in act(service, step, look, DEPLOYMENT).refused


def test_the_removed_voter_itself_may_fall_silent() -> None:
    service = Engine()
    step, look, _ = until(service, StepKind.REMOVE)
    assert step.plan.step is not None
    gone = service.cluster.at(step.plan.step.address)
    assert gone is not None
    gone.up = False
    assert act(service, step, look, DEPLOYMENT) == StepResult("")


@pytest.mark.parametrize(
    ("kind", "back", "refused"),
    [
        (StepKind.REMOVE, "g1", True),
        (StepKind.RELEASE, "g1", True),
        (StepKind.REMOVE, "b2", True),
        (StepKind.RELEASE, "b2", False),
        (StepKind.LOCK, "g1", False),
    ],
)
def test_a_silent_voter_is_not_given_up_if_it_answers_again(
    kind: StepKind, back: str, refused: bool
) -> None:
    """A green task ends without its lock, if the deployment is rolled back. A blue one does not."""
    service = Engine()
    step, _, _ = until(service, StepKind.REMOVE)
    voter = service.cluster.at(back)
    assert voter is not None
    voter.up = False
    look = machine(service).observe(DEPLOYMENT)
    (node,) = (one for one in look.cluster.voters if one.address == back)
    tasks = () if kind is StepKind.REMOVE else (str(node.task),)
    todo = Step(kind, back, node.raft_id, node.task, "It does not answer.", tasks)
    step = replace(step, plan=replace(step.plan, step=todo))
    voter.up = True
    said = f"{back} started responding again" if refused else ""
    assert machine(service).act(step, look, DEPLOYMENT) == StepResult(said)
    voter.up = False
    assert machine(service).act(step, look, DEPLOYMENT) == StepResult("")


def test_a_voter_whose_task_has_ended_is_not_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its silence would only take time."""
    service = Engine()
    service.lock(["arn:b1", "arn:b2"], 120)
    service.kill("b3")
    step, look = planned(service, DEPLOYMENT)
    monkeypatch.setattr(service.raft, "observe", None)
    assert act(service, step, look, DEPLOYMENT) == StepResult("")
    assert service.voters() == {"b1", "b2"}
