"""Tests that a rehearsal kept running by ``--keep`` exits on a signal, whichever thread receives
it."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.extended

PROGRAM = """
import signal, sys, threading, time
from quorumshift.cli.signals import enable_interrupts
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD

def signal_this_thread():
    while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "wait":
        time.sleep(0.01)
    signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

enable_interrupts()
with Rehearsal(Options(3, 20, 50, 60, None, ETCD.configuration)) as rehearsal:
    began = threading.Event()
    threading.Thread(target=lambda: began.wait() and signal_this_thread()).start()
    began.set()
    rehearsal.wait_for_end()
"""


def test_rehearsal_exits_when_a_background_thread_receives_sigterm():
    assert subprocess.run([sys.executable, "-c", PROGRAM], timeout=120).returncode == 0
