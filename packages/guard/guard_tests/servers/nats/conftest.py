"""Fixtures that run real clusters of the oldest and the newest nats-server."""

import contextlib

import pytest

from guard_tests.servers.nats.cluster import NatsBench, find_nats_binary


@pytest.fixture
def start(tmp_path):
    """Yield a function that starts a cluster for the duration of one test."""
    with contextlib.ExitStack() as benches:
        yield lambda release="", **options: benches.enter_context(
            contextlib.closing(NatsBench(tmp_path, find_nats_binary(release), **options))
        )


@pytest.fixture(params=["bookworm", "sid"])
def bench(request, start):
    started = start(request.param)
    started.create_streams()
    return started
