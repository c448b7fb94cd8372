"""Fixtures for the tests of declared servers."""

import pytest

from quorumshift_guard.servers.kafka import Kafka


@pytest.fixture(autouse=True)
def released_kafka_preset(monkeypatch):
    """Make ``init --from-service`` write the Kafka preset, as 0.6.0 did. Users have those files."""
    monkeypatch.setattr(Kafka, "replaces_preset", lambda *_: False)
