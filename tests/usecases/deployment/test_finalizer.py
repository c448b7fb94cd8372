"""Tests the cleanup at the end of a blue/green execution, and the final check of the traffic.

``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green tasks g1
to g3, which aren't members yet, and the running deployment d-1 (see service.py). Its ``deeds``
record ``stop`` for the deployment and ``resume`` for auto scaling. d-9 is an unrelated deployment.

In the result of ``after_failure``, ``standing`` describes the service's state, ``touched`` means
that the service was changed, and ``runs_on`` that the deployment may still be running.

``after_failure`` takes the execution's ARN and start time. ``clean_up`` and ``give_back_locks``
return a warning or an empty string.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from types import SimpleNamespace

import pytest

from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    DeploymentStatus,
    StageStatus,
)
from quorumshift.domain.deployment.serving import ForwardedGroup
from quorumshift.domain.errors import ChangeRefused, TrafficAstray, Transient
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.cluster.missing_rollback import confirm_no_rollback
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.deployment.ending import (
    PATIENCE_SECONDS,
    Finalizer,
    TrafficMeter,
)
from tests.usecases.service import DEPLOYMENT, MemoryService

ROLLBACK_DEPLOYMENT = "d-2"


@dataclass
class FakeService(MemoryService):
    """A service whose active deployment is ``runs``, and whose auto scaling is suspended for the
    deployment ``holds``."""

    runs: str | None = None
    holds: str | None = None

    def active(self) -> str | None:
        return self.runs

    def suspended_for(self) -> str | None:
        return self.holds


def build_finalizer(service: MemoryService, *, reconcile: bool = False) -> Finalizer:
    """With ``reconcile``, the voters are managed between deployments and stay locked."""
    policy = Policy(reconcile=reconcile)
    observer = Observer(service, service.raft, service.clock, policy)
    locks, builds = VoteLocks(observer, service, policy), CodeBuilds(None, "", "")
    return Finalizer(observer, locks, service, service, builds, policy)


@pytest.mark.parametrize(
    "progress", [DeploymentStatus.STOPPED, DeploymentStatus.FAILED, DeploymentStatus.SUCCEEDED]
)
def test_cleanup_changes_nothing_while_another_deployment_runs(progress: DeploymentStatus) -> None:
    """The other deployment's locks and members are neither changed nor reported as leftovers."""
    service = FakeService(runs="d-9")
    service.rollout = replace(service.rollout, progress=progress, undone_by=ROLLBACK_DEPLOYMENT)
    service.raft.admit("g1", ["b1"])
    service.lock(["arn:b1"], 120)
    ending = build_finalizer(service)
    assert ending.after_success(DEPLOYMENT).another == "d-9"
    assert ending.after_rollback(DEPLOYMENT).another == "d-9"
    assert "d-9 is in progress" in ending.give_back_locks(DEPLOYMENT)
    assert ending.clean_up(DEPLOYMENT) == ""
    assert not ending.left_behind(DEPLOYMENT)
    assert not ending.needs_votes_back(DEPLOYMENT, DeploymentStatus.RUNNING)
    assert service.locked == {"b1"}
    assert service.deeds == []


def test_locks_are_kept_while_the_deployment_itself_runs() -> None:
    service = FakeService(runs=DEPLOYMENT)
    service.lock(["arn:b1"], 120)
    assert "is still in progress" in build_finalizer(service).give_back_locks(DEPLOYMENT)
    assert service.locked == {"b1"}


def test_a_deployment_that_has_since_succeeded_needs_no_reverse_handover() -> None:
    service = FakeService()
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    assert not build_finalizer(service).needs_votes_back(DEPLOYMENT, DeploymentStatus.RUNNING)


@pytest.mark.parametrize(
    ("runs", "deeds"),
    [
        pytest.param(ROLLBACK_DEPLOYMENT, ["resume"], id="its-own-rollback-which-nobody-follows"),
        pytest.param("d-9", [], id="another-deployment-whose-scaling-it-is"),
        pytest.param(None, ["resume"], id="nothing"),
    ],
)
def test_scaling_resumes_after_a_failure_unless_another_deployment_runs(
    runs: str | None, deeds: list[str]
) -> None:
    service = FakeService(runs=runs)
    service.rollout = replace(
        service.rollout, progress=DeploymentStatus.STOPPED, undone_by=ROLLBACK_DEPLOYMENT
    )
    left = build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert left.touched
    assert f"rollback deployment {ROLLBACK_DEPLOYMENT}" in left.standing
    assert service.deeds == deeds


@pytest.mark.parametrize(
    ("progress", "locked", "strangers", "holds", "left"),
    [
        pytest.param(
            DeploymentStatus.RUNNING, False, False, None, True, id="it-runs-and-nobody-follows"
        ),
        pytest.param(DeploymentStatus.STOPPED, False, False, None, False, id="everything-is-home"),
        pytest.param(DeploymentStatus.STOPPED, True, False, None, True, id="locks"),
        pytest.param(DeploymentStatus.FAILED, False, True, None, True, id="votes"),
        pytest.param(DeploymentStatus.SUCCEEDED, False, False, None, False, id="nothing"),
        pytest.param(DeploymentStatus.SUCCEEDED, True, False, None, True, id="locks-of-who-serves"),
        pytest.param(
            DeploymentStatus.SUCCEEDED, True, True, None, False, id="locks-that-votes-need"
        ),
        pytest.param(DeploymentStatus.SUCCEEDED, False, False, DEPLOYMENT, True, id="scaling"),
        pytest.param(
            DeploymentStatus.SUCCEEDED, False, False, "d-9", False, id="the-scaling-of-another"
        ),
    ],
)
def test_leftover_deployment_locks_members_or_suspended_scaling_are_detected(
    progress: DeploymentStatus, locked: bool, strangers: bool, holds: str | None, left: bool
) -> None:
    """``strangers`` adds a green member, and ``left`` is whether anything still needs cleaning
    up."""
    service = FakeService(
        runs=DEPLOYMENT if progress is DeploymentStatus.RUNNING else None, holds=holds
    )
    service.rollout = replace(service.rollout, progress=progress)
    if locked:
        service.lock(["arn:b1"], 120)
    if strangers:
        service.raft.admit("g1", ["b1"])
    assert build_finalizer(service).left_behind(DEPLOYMENT) is left


def test_an_execution_without_a_deployment_has_no_leftovers() -> None:
    service = FakeService(holds=DEPLOYMENT)
    service.lock(["arn:b1"], 120)
    assert not build_finalizer(service).left_behind(None)


def test_locks_are_released_without_a_warning_between_deployments() -> None:
    service = FakeService()
    service.lock(["arn:b1"], 120)
    assert build_finalizer(service).give_back_locks(None) == ""
    assert service.locked == set()


def test_with_reconcile_cleanup_leaves_exactly_the_voters_locked() -> None:
    service = FakeService()
    service.lock(["arn:b1", "arn:g1"], 120)
    ending = build_finalizer(service, reconcile=True)
    assert ending.clean_up(DEPLOYMENT) == ""
    assert service.locked == {"b1", "b2", "b3"}


@pytest.mark.parametrize("deployment", [None, DEPLOYMENT])
def test_locks_are_kept_while_no_node_returns_the_member_list(deployment: str | None) -> None:
    """They may protect votes of tasks that do not serve."""
    service = FakeService()
    service.rollout = replace(
        service.rollout, progress=DeploymentStatus.STOPPED, undone_by=ROLLBACK_DEPLOYMENT
    )
    service.lock(["arn:b1"], 120)
    for node in service.cluster.nodes.values():
        node.up = False
    assert "until a node returns the member list" in build_finalizer(service).give_back_locks(
        deployment
    )
    assert service.locked == {"b1"}


def test_locks_are_kept_while_another_deployment_runs() -> None:
    service = FakeService(runs="d-9")
    service.lock(["arn:b1"], 120)
    assert build_finalizer(service).give_back_locks(None) == ""
    assert service.locked == {"b1"}


def test_a_failed_execution_stops_its_deployment_and_resumes_scaling() -> None:
    """The rollback starts immediately, and no execution monitors it to the end."""
    service = FakeService()

    def stop(deployment: str) -> None:
        MemoryService.stop(service, deployment)
        service.runs = ROLLBACK_DEPLOYMENT

    service.stop = stop
    left = build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert left.touched
    assert "is being stopped and rolled back. No execution is monitoring" in left.standing
    assert service.deeds == ["stop", "resume"]


def test_a_deployment_that_succeeds_just_before_the_stop_is_reported_as_succeeded() -> None:
    service = FakeService()

    def too_late(deployment: str) -> None:
        service.deeds.append("stop")
        service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)

    service.stop = too_late
    left = build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert f"{DEPLOYMENT} had already succeeded and was not rolled back" in left.standing


def test_scaling_resumes_once_after_a_deployment_stops_without_a_rollback() -> None:
    service = FakeService()
    service.rollout = replace(service.rollout, progress=DeploymentStatus.STOPPED)
    left = build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert "has ended (stopped)" in left.standing
    assert service.deeds == ["resume"]


def test_an_irreversible_deployment_is_not_stopped_or_reversed_after_its_handover() -> None:
    service = FakeService(runs=DEPLOYMENT)
    done = (DeploymentStage(HANDOVER_STAGE, StageStatus.DONE),)
    service.rollout = replace(service.rollout, stages=done, irreversible=True)
    ending = build_finalizer(service)
    left = ending.after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert left.touched
    assert "will run to completion" in left.standing
    assert service.rollout.progress is DeploymentStatus.RUNNING
    assert service.deeds == []
    assert not ending.needs_votes_back(DEPLOYMENT, DeploymentStatus.RUNNING)


def test_a_deployment_with_a_known_id_is_stopped_without_a_second_lookup() -> None:
    """If that lookup failed, the deployment would keep running unreported."""
    service = FakeService(runs=DEPLOYMENT)

    def refused(execution: str, since: str) -> str | None:
        raise Transient("AWS did not answer")

    service.find_by_execution = refused
    ending = build_finalizer(service)
    assert not ending.after_failure("arn:one", "2026-11-22T10:00:00Z").touched
    left = ending.after_failure("arn:one", "2026-11-22T10:00:00Z", DEPLOYMENT)
    assert (left.touched, left.runs_on, service.deeds[0]) == (True, False, "stop")


def test_a_refused_stop_is_reported_as_a_deployment_that_may_still_run() -> None:
    """Its handover then isn't reversed until the periodic reconciler has stopped it."""
    service = FakeService(runs=DEPLOYMENT)

    def refused(deployment: str) -> None:
        raise ChangeRefused("not allowed")

    service.stop = refused
    left = build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert left.runs_on
    assert "A cleanup step failed (ChangeRefused: not allowed)" in left.standing


def test_a_replaced_deployment_skips_cleanup_even_after_its_replacement_has_ended() -> None:
    service = FakeService()
    service.rollout = replace(service.rollout, progress=DeploymentStatus.STOPPED, replaced_by="d-9")
    assert (build_finalizer(service).after_rollback(DEPLOYMENT).another, service.deeds) == (
        "d-9",
        [],
    )


def test_an_irreversible_deployment_is_stopped_while_blue_still_votes() -> None:
    service = FakeService(runs=DEPLOYMENT)
    service.rollout = replace(service.rollout, irreversible=True)
    build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert service.deeds == ["stop", "resume"]


def test_a_deployment_is_stopped_even_if_the_cluster_cannot_be_seen() -> None:
    def down(deployment: str | None) -> Roster:
        raise Transient("ECS did not answer")

    service = FakeService(runs=DEPLOYMENT)
    service.roster = down
    build_finalizer(service).after_failure("arn:one", "2026-11-22T10:00:00Z")
    assert service.deeds == ["stop", "resume"]


# The traffic is polled until the expected revision serves it, or until a timeout.


ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/app:"


@dataclass
class FakeLoadBalancer:
    """A load balancer and clock. The green target runs app:9, and is healthy from
    ``healthy_at``."""

    healthy_at: float
    time: float = 0.0

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds

    def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
        return (ForwardedGroup("app-green", 100, ("g1",) if self.time >= self.healthy_at else ()),)

    def revisions(self) -> Mapping[str, str]:
        return {"g1": f"{ARN}9"}


@pytest.mark.parametrize(("listed_after", "is_missing"), [(0, False), (8, False), (1e9, True)])
def test_a_rollback_that_is_listed_late_is_not_reported_missing(listed_after, is_missing):
    """A rollback may take 10 s to be listed (``ROLLBACK_VISIBLE_SECONDS``)."""
    clock = FakeLoadBalancer(0)

    def describe(name):
        stages = (DeploymentStage("BeforeInstall", StageStatus.DONE, ""),)
        undo = "d-2" if clock.time >= listed_after else None
        return Deployment(name, DeploymentStatus.STOPPED, stages=stages, undone_by=undo)

    deployments = SimpleNamespace(describe=describe)
    assert confirm_no_rollback(describe("d-1"), deployments, clock) is is_missing


def test_targets_that_become_healthy_are_waited_for() -> None:
    world = FakeLoadBalancer(healthy_at=12)
    found = TrafficMeter(world, world, world).require(f"{ARN}9")
    assert found == "app:9 is serving all traffic (1 healthy target)"
    assert world.time == 15  # the traffic is polled every 5 s


@pytest.mark.parametrize(("revision", "healthy_at"), [("9", 1e9), ("7", 0)])
def test_traffic_check_times_out_with_the_expected_and_actual_routing(
    revision: str, healthy_at: float
) -> None:
    """Either app:9 never becomes healthy, or it serves while app:7 is expected."""
    world = FakeLoadBalancer(healthy_at, time=1000)
    with pytest.raises(TrafficAstray) as caught:
        TrafficMeter(world, world, world).require(f"{ARN}{revision}")
    assert world.time == 1000 + PATIENCE_SECONDS
    assert f"expected app:{revision} to serve all traffic, but" in str(caught.value)
    seen = (
        "app:9 is serving all traffic" if healthy_at == 0 else "forwards to app-green, which has no"
    )
    assert seen in str(caught.value)


def test_traffic_description_reports_an_error_instead_of_raising() -> None:
    class Broken(FakeLoadBalancer):
        def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
            raise OSError("no answer")

    world = Broken(0)
    said = TrafficMeter(world, world, world).describe()
    assert said == "Could not determine which revision is serving traffic (OSError: no answer)"


@pytest.mark.parametrize(
    ("leads", "said"),
    [
        ((), "No traffic is being served"),
        ((ForwardedGroup("app-green", 100, ("g1",)),), "app:9 is serving all traffic"),
    ],
)
def test_traffic_description_is_capitalized_unless_it_starts_with_a_revision(
    leads: tuple[ForwardedGroup, ...], said: str
) -> None:
    class Leads(FakeLoadBalancer):
        def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
            return leads

    world = Leads(0)
    assert TrafficMeter(world, world, world).describe().startswith(said)
