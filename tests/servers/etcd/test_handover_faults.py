"""Tests handovers and rollbacks on a real etcd with frozen, unreachable or lost nodes.

``FakeEcsService(etcd, blue, green)`` assigns the addresses to colours. By default, its deployment
is stopped and ``run`` hands over to blue.
"""

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.handover.steps import StepKind
from quorumshift.usecases.cluster import handover as module
from tests.servers.bench import until
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.etcd.ecs_service import POLICY, FakeEcsService

pytestmark = pytest.mark.slow


def test_reverse_handover_replaces_a_frozen_blue_voter_with_another_blue_task(
    etcd: EtcdBench,
) -> None:
    one, frozen, green = etcd.voters
    ready, third = etcd.spare(0), etcd.spare(1)
    service = FakeEcsService(etcd, (one, frozen, ready, third), (green,))
    etcd.freeze(frozen)
    planned = service.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {one, ready, third}
    assert (StepKind.ADMIT, frozen) not in service.steps


def test_reverse_handover_completes_when_peers_cannot_connect_to_a_green_voter(
    etcd: EtcdBench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other voters refuse to add a learner, and removing the green voter first would leave only
    two. So the request must go to the green voter itself."""
    monkeypatch.setattr(module, "RETRY_SECONDS", 1.0)
    one, two, deaf = etcd.voters
    ready = etcd.spare(0)
    service = FakeEcsService(etcd, (one, two, ready), (deaf,))
    etcd.crash(deaf)
    until(etcd, "another leader", lambda: etcd.write("key", "value", one))
    etcd.start(deaf, etcd.voters, "existing", deaf=True)
    # Without this wait, the node would be removed as unresponsive, and nothing would be refused.
    until(etcd, "its answer", lambda: deaf in etcd.control.observe(etcd.voters).reports)
    planned = service.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {one, two, ready}
    assert any("unhealthy cluster" in reason for reason in service.reasons), "it was refused first"


def test_handover_replaces_a_green_learner_that_forms_its_own_cluster(etcd: EtcdBench) -> None:
    """The separate cluster can't be detected until after the node has been added as a learner."""
    founder, *others = (etcd.spare(number) for number in range(4))
    service = FakeEcsService(
        etcd, etcd.voters, (founder, *others), DeploymentStatus.RUNNING, founder
    )
    planned = service.run(Colour.GREEN)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.GREEN)
    assert service.voters() == set(others)
    assert (StepKind.REMOVE, founder) in service.steps, "it had a place"
    own = etcd.control.observe([founder]).members  # it still lists only itself
    assert [member.address for member in own] == [founder], "nothing was ever asked of it"


def test_quorum_survives_a_rollback_after_a_locked_voter_dies_unnoticed(etcd: EtcdBench) -> None:
    """All three voters are green, and two are locked. The handover takes one more step, and then no
    Lambda function runs again. A locked voter dies, and the rollback stops every unlocked task."""
    lost, kept, _ = etcd.voters
    service, dialect = (
        FakeEcsService(etcd, (), etcd.voters, DeploymentStatus.RUNNING),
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
    # All tasks, minus those that have a lock.
    for unlocked in service.colours.keys() - service.until.keys():
        etcd.crash(unlocked)
    until(etcd, "a write", lambda: etcd.write("key", "value", kept))
