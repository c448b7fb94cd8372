"""Replays the sweep's worst runs with real launchers and etcd."""

import re
import signal

import pytest

from tests.launcher.restore.on_call.faults import Run
from tests.launcher.restore.on_call.incident import Incident
from tests.launcher.restore.on_call.reading import flatten
from tests.launcher.restore.on_call.real import launch_faulty_tasks
from tests.launcher.restore.on_call.test_sweep import NAMED

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

REMOVED_MEMBER = "a removed member keeps its files"


def delay_last_launcher(bench):
    """Suspend the launcher of the follower that is removed last, until the fault. It otherwise
    deletes the member's files within a second or two."""
    launcher = bench.fleet.tasks[max(set(bench.list_running()) - {bench.find_leader()})]
    launcher.send_signal(signal.SIGSTOP)
    inject = bench.inject

    def inject_and_resume(fault, address):
        inject(fault, address)
        launcher.send_signal(signal.SIGCONT)

    bench.inject = inject_and_resume


@pytest.mark.parametrize("situation", NAMED)
def test_the_operator_gets_out(situation, tmp_path):
    name, expected = NAMED[situation]
    run = Run.parse(name)
    with launch_faulty_tasks(tmp_path, run.size) as bench:
        if situation == REMOVED_MEMBER:
            delay_last_launcher(bench)
        incident = Incident(bench, run)
        try:
            incident.play()
        finally:
            print(incident.transcript)
    assert re.search(expected, flatten(incident.transcript))
