"""Provides a cluster of each example server: three voters with a leader, and three nodes that
haven't joined."""

import contextlib

import pytest

from tests.servers.examples.cluster import HashicorpBench, OpenraftBench

BENCHES = {"hashicorp": HashicorpBench, "openraft": OpenraftBench}


@pytest.fixture(params=BENCHES)
def bench(request, tmp_path):
    with contextlib.closing(BENCHES[request.param](tmp_path)) as bench:
        bench.found()
        yield bench
