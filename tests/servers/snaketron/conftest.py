"""Provides a fixture that keeps responsive nodes from timing out on a busy machine."""

from collections.abc import Callable
from typing import Any

import pytest

from quorumshift.servers.snaketron import relay
from tests.servers.snaketron.world import TIMEOUT


@pytest.fixture
def answering(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """A function that gives the addresses passed to it a long timeout, regardless of the client's
    own."""
    responsive: set[str] = set()
    call = relay._call

    def call_with_timeout(address: str, *rest: Any) -> Any:
        return call(address, *rest[:-1], TIMEOUT if address in responsive else rest[-1])

    monkeypatch.setattr(relay, "_call", call_with_timeout)
    return lambda *addresses: responsive.update(addresses)
