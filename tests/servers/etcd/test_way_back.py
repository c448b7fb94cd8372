"""The way back on a real etcd, against nodes that are frozen or cannot be dialled."""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.handover.steps import StepKind
from quorumshift.usecases import handover as module
from tests.servers.bench import until
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.etcd.ecs_service import POLICY, Service

pytestmark = pytest.mark.slow


def test_others_take_the_place_of_a_voter_that_is_frozen(etcd: EtcdBench) -> None:
    one, frozen, green = etcd.voters
    ready, third = etcd.spare(0), etcd.spare(1)
    service = Service(etcd, (one, frozen, ready, third), (green,))
    etcd.freeze(frozen)
    planned = service.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {one, ready, third}
    assert (StepKind.ADMIT, frozen) not in service.steps


def test_a_green_node_that_cannot_be_dialled_is_asked_itself(
    etcd: EtcdBench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The others refuse every admission beside it; to remove it first would leave two voters."""
    monkeypatch.setattr(module, "RETRY_SECONDS", 1.0)
    one, two, deaf = etcd.voters
    ready = etcd.spare(0)
    service = Service(etcd, (one, two, ready), (deaf,))
    etcd.crash(deaf)
    until(etcd, "another leader", lambda: etcd.write("key", "value", one))
    etcd.start(deaf, etcd.voters, "existing", deaf=True)
    # Else it is removed as a silent voter, and nobody refuses anything.
    until(etcd, "its answer", lambda: deaf in etcd.control.observe(etcd.voters).reports)
    planned = service.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {one, two, ready}
    assert any("unhealthy cluster" in reason for reason in service.reasons), "it was refused first"


def test_a_green_node_that_founds_a_cluster_of_its_own_is_passed_over(etcd: EtcdBench) -> None:
    """It is admitted before anybody can tell, and its place is another one's then."""
    founder, *others = (etcd.spare(number) for number in range(4))
    service = Service(etcd, etcd.voters, (founder, *others), DeploymentStatus.RUNNING, founder)
    planned = service.run(Colour.GREEN)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.voters() == set(others)
    assert (StepKind.REMOVE, founder) in service.steps, "it had a place"
    own = etcd.control.observe([founder]).members
    assert [member.address for member in own] == [founder], "nothing was ever asked of it"


def test_a_rollback_leaves_the_quorum_though_a_task_was_lost_unseen(etcd: EtcdBench) -> None:
    """Green has all votes, two of them locked. After one more step no function runs any more."""
    lost, kept, _ = etcd.voters
    service, dialect = (
        Service(etcd, (), etcd.voters, DeploymentStatus.RUNNING),
        etcd.control.dialect,
    )
    service.lock((lost, kept), POLICY.lock_minutes)
    look = service.handover.observe("d-1")
    while look.cluster.membership_unknown:
        look = service.handover.observe("d-1")
    planned = next_iteration(look, Colour.GREEN, None, None, dialect, POLICY)
    service.handover.act(planned, look, "d-1")
    etcd.crash(lost)
    del service.colours[lost]
    for unlocked in service.colours.keys() - service.until.keys():
        etcd.crash(unlocked)
    until(etcd, "a write", lambda: etcd.write("key", "value", kept))
