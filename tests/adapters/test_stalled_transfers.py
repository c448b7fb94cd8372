"""A lost host resets no connection, so a snapshot's transfer must notice that it has stalled."""

import asyncio
import socket

import pytest

from quorumshift.adapters import http
from quorumshift.adapters.connection import LOCALHOST, Stalled, TimedOut
from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.domain.errors import Transient
from quorumshift.launcher import control

FUNCTION_SECONDS = 870


@pytest.fixture
def silent_port(monkeypatch):
    """A port that accepts connections, and never reads or writes."""
    monkeypatch.setattr(http, "STALL_SECONDS", 0.05)
    monkeypatch.setattr(http, "_SLOWEST_LOAD_BYTES_PER_SECOND", 10**12)
    with socket.create_server((LOCALHOST, 0)) as server:
        yield server.getsockname()[1]


@pytest.mark.parametrize("megabytes", [0, 64], ids=["while it loads", "while it receives"])
def test_a_restore_gives_up_on_a_silent_task(silent_port, megabytes):
    pieces = [bytes(1 << 20)] * megabytes + [b"end"]
    size = sum(map(len, pieces))
    with pytest.raises(Transient, match=r"the task has stopped responding$"):
        RecoveryPort(silent_port).restore(LOCALHOST, size, pieces, FUNCTION_SECONDS)


def test_a_download_gives_up_on_a_silent_task(silent_port):
    with pytest.raises(Stalled):
        list(http.stream(LOCALHOST, silent_port, "/snapshot", FUNCTION_SECONDS))


def test_the_callers_own_limit_is_still_a_timeout(silent_port):
    with pytest.raises(TimedOut):
        list(http.stream(LOCALHOST, silent_port, "/snapshot", 0.02))


def test_a_launcher_gives_up_on_a_silent_sender(monkeypatch):
    monkeypatch.setattr(control, "_STALL_SECONDS", 0.01)

    async def send():
        yield b"first"
        await asyncio.Event().wait()

    async def receive():
        return [piece async for piece in control._limit_stalls(send())]

    with pytest.raises(control.Conflict, match="made no progress"):
        asyncio.run(receive())
