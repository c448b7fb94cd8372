"""Fixtures that run real Consul and Nomad clusters."""

import contextlib

import pytest

from guard_tests.servers.autopilot.cluster import AutopilotBench


@pytest.fixture(scope="module", params=["consul", "nomad"])
def name(request):
    """Run the test once for Consul and once for Nomad."""
    return request.param


@pytest.fixture(scope="module")
def shared(name, tmp_path_factory):
    """Three servers, for tests that change nothing."""
    with contextlib.closing(AutopilotBench(name, tmp_path_factory.mktemp(name))) as bench:
        bench.wait_ready()
        yield bench


@pytest.fixture
def start(tmp_path):
    """Yield a function that starts a cluster for the duration of one test."""
    with contextlib.ExitStack() as exits:

        def started(name, **options):
            bench = AutopilotBench(name, tmp_path, **options)
            exits.callback(bench.close)
            bench.wait_ready()
            return bench

        yield started
