"""The product against a Raft without learners that somebody else wrote: real nodes of PySyncObj.

Elections may happen at any time on a busy machine, so nothing here depends on who leads.
"""

from __future__ import annotations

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
from quorumshift.usecases.handover import Handover
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.vote_locks import VoteLocks
from quorumshift_rehearsal.samples import PYSYNCOBJ, sample_of
from tests.rehearsal.fleet import Fleet, http, sees_leader, until
from tests.usecases.service import DEPLOYMENT, MemoryService

pytestmark = pytest.mark.slow

SIZE = 4
PATIENT = Policy(stabilisation_seconds=600, settle_deadline_seconds=600)
"""A node that is late is waited for."""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with contextlib.closing(Fleet(tmp_path, SIZE)) as found:
        found.module = sample_of(load(PYSYNCOBJ.configuration)).module
        for number in range(1, 2 * SIZE + 1):
            found.start(QUORUMSHIFT_RAFT_PORT="8081")
            if number == SIZE:
                found.bootstrap()
        until(lambda: all(sees_leader(one) for one in found.tasks), 300)
        yield found


@pytest.mark.seam("http")
def test_four_votes_move_and_what_blue_acknowledged_outlives_it(fleet: Fleet) -> None:
    blue, green = list(fleet.tasks)[:SIZE], list(fleet.tasks)[SIZE:]
    ecs, clock = MemoryService(SIZE), SystemClock()
    ecs.cluster.now = clock.now()  # its locks expire by this time
    ecs.tasks = {
        one: Task(f"task/{one}", one, Colour.BLUE if one in blue else Colour.GREEN, ready=True)
        for one in fleet.tasks
    }

    def end_task(task: str, reason: str) -> None:
        del ecs.tasks[task]
        fleet.kill(task)

    told = load(PYSYNCOBJ.configuration).raft
    raft = HttpRaft(
        told.port, timeout=10, dialect=server_kind(told.dialect).capabilities(told.without)
    )
    observer = Observer(ecs, raft, clock, PATIENT)
    locks = VoteLocks(observer, ecs, PATIENT)
    handover = Handover(observer, raft, locks, ecs, clock, PATIENT, stop_task=end_task)
    until(lambda: http("PUT", blue[0], "/kv/before", "kept")[0] == 200)

    def turn() -> bool:
        look = handover.observe(DEPLOYMENT)
        planned = next_iteration(look, Colour.GREEN, None, None, raft.dialect, PATIENT)
        if planned.decision is IterationDecision.STEP:
            handover.act(planned, look, DEPLOYMENT)
        return planned.decision is IterationDecision.DONE and planned.goal is Colour.GREEN

    until(turn, 300)
    assert len(fleet.tasks) >= 2 * SIZE - 1
    for one in {*blue, green[0]} & fleet.tasks.keys():
        fleet.kill(one)
    assert until(lambda: http("GET", green[1], "/kv/before")[1].get("value")) == "kept"
