"""Provides the ``percents`` fixture, which sets the simulated nodes' database sizes."""

import pytest

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.warnings import DatabaseUsage
from tests.crash.calls import FaultyRaft

GIB = 1 << 30


@pytest.fixture
def percents(monkeypatch):
    """How much of its 2 GiB quota each node uses."""
    used = [10, 10, 10]

    def fetch_usage(_, addresses):
        sizes = (2 * GIB * percent // 100 + 1 for percent in used)
        return [DatabaseUsage(*pair, 2 * GIB) for pair in zip(addresses, sizes, strict=False)]

    monkeypatch.setattr(FaultyRaft, "fetch_usage", fetch_usage, raising=False)
    monkeypatch.setattr(FaultyRaft, "abilities", {Ability.REPORT_USAGE})
    return used
