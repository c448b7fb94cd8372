"""Provides a cluster of each example server: three voters with a leader, and three nodes that
haven't joined."""

import contextlib

import pytest

from tests.servers.examples.cluster import SIZE, HashicorpBench, OpenraftBench

BENCHES = {"hashicorp": HashicorpBench, "openraft": OpenraftBench}


@pytest.fixture(params=BENCHES)
def bench(request, tmp_path):
    with contextlib.closing(BENCHES[request.param](tmp_path)) as bench:
        bench.found()
        yield bench


@pytest.fixture(params=BENCHES)
def make_bench(request, tmp_path):
    """Return a function that creates a bench of any size, with no node running yet."""
    with contextlib.ExitStack() as exits:

        def make(size=SIZE):
            return exits.enter_context(contextlib.closing(BENCHES[request.param](tmp_path, size)))

        yield make
