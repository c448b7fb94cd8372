"""Tests the timing of the rehearsal fault that crashes new servers after they become voters."""

import signal
from dataclasses import dataclass
from types import SimpleNamespace
from unittest.mock import Mock

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.observer import ObservedMember
from quorumshift_rehearsal.rolling import late_failure
from quorumshift_rehearsal.rolling.late_failure import CRASH, LateFailure


@dataclass(eq=False)
class Task:
    address: str
    image_digest: str
    arn: str
    pid: int = 1
    wanted: bool = True
    protected: bool = True


def test_each_new_server_fails_a_minute_after_it_votes_and_again_after_its_restart(monkeypatch):
    """``at(second)`` polls at that time, and returns the number of crashes so far. At 60 times real
    speed, the delay is still three seconds."""
    tasks, members, signals = [Task("a", "good", "first")], [], []
    world = SimpleNamespace(real=lambda seconds: seconds, events=SimpleNamespace(say=Mock()))
    ecs = SimpleNamespace(tasks=lambda: tasks, signal_server=lambda *call: signals.append(call))
    observer = SimpleNamespace(snapshot=lambda: SimpleNamespace(members=members))
    failure = LateFailure(world, ecs, observer, CRASH)
    tasks += [Task("b", "bad", "new"), Task("c", "good", "rolled back")]

    def at(second, role=RaftRole.VOTER, answering=True):
        monkeypatch.setattr(late_failure, "time", SimpleNamespace(monotonic=lambda: second))
        members[:] = [ObservedMember(task.address, role, False, answering) for task in tasks]
        failure._poll()
        return failure.count

    assert [at(0, RaftRole.LEARNER), at(100), at(159), at(160)] == [0, 0, 0, 1]
    assert [at(161), at(220), at(221)] == [1, 1, 2]  # it has restarted, and was never seen down
    assert [at(222), at(282, answering=False), at(400, answering=False)] == [2, 2, 2]
    tasks[1].protected = False
    assert [at(401), at(460), at(461)] == [2, 2, 3]
    world.real = lambda seconds: seconds / 60
    assert [at(501), at(503), at(504)] == [3, 3, 4]
    assert signals == [("new", signal.SIGKILL)] * 4
