"""Tests a real etcd cluster with members that aren't tasks of the ECS service, such as read
replicas.

An observation's ``unknown`` lists the problems that block membership changes.
"""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.ports.tasks import Roster
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.usecases.cluster.observer import Observer
from tests.sample import SETTINGS, build_raft_client
from tests.servers.bench import retry_while_transient, until
from tests.servers.etcd.cluster import CLIENT, EtcdBench, server_version
from tests.servers.etcd.ecs_service import FakeEcsService

pytestmark = pytest.mark.slow


class FakeTaskList:
    """Lists a ready blue task for each address."""

    def __init__(self, addresses: tuple[str, ...]) -> None:
        self._tasks = tuple(
            Task(f"task/{address}", address, Colour.BLUE, ready=True) for address in addresses
        )

    def roster(self, deployment: str | None) -> Roster:
        return Roster(self._tasks, len(self._tasks), steady=True)


def test_external_voter_or_learner_at_the_learner_limit_is_reported_as_a_problem(
    etcd: EtcdBench,
) -> None:
    observer = Observer(FakeTaskList(etcd.voters), etcd.control, SystemClock(), Policy())
    other = etcd.spare(0)

    def tries(change: Callable[[str, Sequence[str]], None], which: str) -> bool:
        try:
            change(which, etcd.voters)
        except Transient:
            return False
        return True

    until(etcd, "a learner", lambda: tries(etcd.control.admit, other))
    assert [node.address for node in observer.observe(None).nodes if node.task is None] == [other]
    etcd.boot(other)
    until(etcd, "its answer", lambda: observer.observe(None).read_replicas == (other,))
    seen = observer.observe(None)
    assert {node.address for node in seen.nodes} == set(etcd.voters)
    (told,) = seen.unknown
    assert told.startswith(
        f"{other} is a learner outside this service, and the server's learner limit is 1"
    )
    roomy = build_raft_client(replace(SETTINGS, raft_max_learners=2))
    look = Observer(FakeTaskList(etcd.voters), roomy, SystemClock(), Policy()).observe
    until(
        etcd, "no doubt", lambda: ((now := look(None)).read_replicas, now.unknown) == ((other,), ())
    )

    members = {one.address: one.raft_id for one in etcd.control.observe(etcd.voters).members}
    until(etcd, "its vote", lambda: tries(etcd.control.promote, members[other]))
    (told,) = observer.observe(None).unknown
    assert told.startswith(f"{other} is an active voter but is not one of this service's tasks")


@pytest.mark.parametrize(("takes", "end"), [("2", Colour.GREEN), ("1", Colour.BLUE)])
@pytest.mark.may_skip
def test_read_replica_survives_a_completed_or_reversed_handover(
    tmp_path: Path, takes: str, end: Colour
) -> None:
    """quorumshift is configured for two learners, and ``takes`` is etcd's real limit. With a limit
    of one, no green node can join, so the handover ends at blue."""
    if server_version().startswith("3.5."):
        pytest.skip("--max-learners is new in 3.6: name such a server in QUORUMSHIFT_TEST_ETCD")
    with contextlib.closing(EtcdBench(tmp_path, secured=True, max_learners=takes)) as etcd:
        etcd.wait_ready()
        raft = etcd.control = EtcdRaft(etcd.client, max_learners=2)
        replica, *green = (etcd.spare(number) for number in range(4))
        retry_while_transient(etcd, lambda: raft.admit(replica, etcd.voters))
        etcd.boot(replica)
        until(etcd, "its answer", lambda: replica in raft.observe(etcd.addresses()).reports)
        service = FakeEcsService(etcd, etcd.voters, green, DeploymentStatus.RUNNING)
        planned = service.run(Colour.GREEN)

        assert (planned.decision, planned.goal) == (IterationDecision.DONE, end)
        voters = green if end is Colour.GREEN else etcd.voters
        assert service.voters() == set(voters)
        assert any("--max-learners" in one for one in service.reasons) == (end is Colour.BLUE)
        assert service.handover.observe("d-1").cluster.read_replicas == (replica,)
        assert etcd.write("key", "value", voters[0])
        read = {"key": "a2V5", "serializable": True}  # "key"
        until(
            etcd,
            "its copy",
            lambda: "kvs" in etcd.client.post(replica, "/v3/kv/range", read, 30).body,
        )


def test_learner_with_a_read_replica_name_still_counts_as_a_replica_while_down(
    tmp_path: Path,
) -> None:
    """The voter's name has the same prefix, which has no effect on a voter."""
    with contextlib.closing(EtcdBench(tmp_path, size=1, name="read-replica-{at}")) as etcd:
        etcd.wait_ready()
        replica = etcd.spare(0)
        retry_while_transient(etcd, lambda: etcd.control.admit(replica, etcd.voters))
        etcd.boot(replica)
        until(etcd, "its answer", lambda: replica in etcd.control.observe([replica]).reports)
        etcd.crash(replica)
        for grpc in (False, True):
            raft = EtcdRaft(EtcdClient(CLIENT, grpc=grpc), 30.0, max_learners=2)
            seen = Observer(FakeTaskList(etcd.voters), raft, SystemClock(), Policy()).observe(None)
            assert tuple(node.address for node in seen.nodes) == etcd.voters
            assert (seen.read_replicas, seen.unknown) == ((replica,), ())
