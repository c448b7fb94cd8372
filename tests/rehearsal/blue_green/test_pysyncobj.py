"""Tests a handover on real nodes of PySyncObj, a third-party Raft library without learners.

Elections may happen at any time on a busy machine, so nothing here depends on which node leads.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumshift.adapters.clock import SystemClock
from quorumshift.config import load
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.registry import server_kind
from quorumshift.servers.http.control import HttpRaft
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift_rehearsal.samples import PYSYNCOBJ, sample_of
from tests.rehearsal.fleet import Fleet, sees_leader, send_http_request, until
from tests.usecases.service import DEPLOYMENT, MemoryService

pytestmark = pytest.mark.slow

SIZE = 4
LONG_TIMEOUTS = Policy(stabilisation_seconds=600, settle_deadline_seconds=600)
"""A policy that waits for slow nodes."""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with contextlib.closing(Fleet(tmp_path, SIZE)) as nodes:
        nodes.module = sample_of(load(PYSYNCOBJ.configuration)).module
        for number in range(1, 2 * SIZE + 1):
            nodes.start(QUORUMSHIFT_RAFT_PORT="8081")
            if number == SIZE:
                nodes.bootstrap()
        until(lambda: all(sees_leader(address) for address in nodes.tasks), 300)
        yield nodes


@pytest.mark.seam("http")
def test_write_to_blue_survives_a_four_node_handover_and_the_loss_of_blue(fleet: Fleet) -> None:
    blue, green = list(fleet.tasks)[:SIZE], list(fleet.tasks)[SIZE:]
    ecs, clock = MemoryService(SIZE), SystemClock()
    ecs.cluster.now = clock.now()  # its locks expire by this time
    ecs.tasks = {
        address: Task(
            f"task/{address}", address, Colour.BLUE if address in blue else Colour.GREEN, ready=True
        )
        for address in fleet.tasks
    }

    def end_task(task: str, reason: str) -> None:
        del ecs.tasks[task]
        fleet.kill(task)

    raft_config = load(PYSYNCOBJ.configuration).raft
    raft = HttpRaft(
        raft_config.port,
        timeout=10,
        dialect=server_kind(raft_config.dialect).capabilities(raft_config.without),
    )
    observer = Observer(ecs, raft, clock, LONG_TIMEOUTS)
    locks = VoteLocks(observer, ecs, LONG_TIMEOUTS)
    handover = Handover(observer, raft, locks, ecs, clock, LONG_TIMEOUTS, stop_task=end_task)
    until(lambda: send_http_request("PUT", blue[0], "/kv/before", "kept")[0] == 200)

    def turn() -> bool:
        observation = handover.observe(DEPLOYMENT)
        planned = next_iteration(observation, Colour.GREEN, None, None, raft.dialect, LONG_TIMEOUTS)
        if planned.decision is IterationDecision.STEP:
            handover.act(planned, observation, DEPLOYMENT)
        return planned.decision is IterationDecision.DONE and planned.goal is Colour.GREEN

    until(turn, 300)
    assert len(fleet.tasks) >= 2 * SIZE - 1
    for address in {*blue, green[0]} & fleet.tasks.keys():
        fleet.kill(address)
    assert until(lambda: send_http_request("GET", green[1], "/kv/before")[1].get("value")) == "kept"
