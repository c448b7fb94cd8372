"""Deadlines that a busy machine cannot use up."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from quorumshift.servers.snaketron import relay
from tests.servers.snaketron.world import TIMEOUT


@pytest.fixture
def answering(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Takes the addresses of nodes that answer. They have time to, whatever the client's timeout
    is."""
    patient: set[str] = set()
    call = relay._call

    def called(address: str, *rest: Any) -> Any:
        return call(address, *rest[:-1], TIMEOUT if address in patient else rest[-1])

    monkeypatch.setattr(relay, "_call", called)
    return lambda *addresses: patient.update(addresses)
