"""Deadlines that a busy machine cannot use up."""

from __future__ import annotations

import selectors
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest

from quorumshift.servers.snaketron import relay
from tests.servers.snaketron.world import TIMEOUT


@pytest.fixture
def waits(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Seconds of each wait of this thread's event loops, without what a busy machine adds."""
    seconds: list[float] = []
    select, ours = selectors.DefaultSelector.select, threading.current_thread()

    def timed(selector: Any, timeout: float | None = None) -> Any:
        began = time.monotonic()
        ready = select(selector, timeout)
        took = time.monotonic() - began
        if threading.current_thread() is ours:
            seconds.append(took if timeout is None else min(took, timeout))
        return ready

    monkeypatch.setattr(selectors.DefaultSelector, "select", timed)
    return seconds


@pytest.fixture
def answering(monkeypatch: pytest.MonkeyPatch, waits: list[float]) -> Callable[..., None]:
    """Takes the addresses of nodes that answer. They have time to, whatever the adapter's timeout
    is, and ``waits`` begins anew with each of their answers."""
    patient: set[str] = set()
    ask = relay._ask

    async def asked(
        address: str, port: int, method: str, request: Any, reply: Any, seconds: float
    ) -> Any:
        if address not in patient:
            return await ask(address, port, method, request, reply, seconds)
        try:
            return await ask(address, port, method, request, reply, TIMEOUT)
        finally:
            waits.clear()

    monkeypatch.setattr(relay, "_ask", asked)
    return lambda *addresses: patient.update(addresses)
