"""Runs every test once for each language."""

import contextlib

import pytest

from tests.servers.examples.cluster import SIZE
from tests.servers.packages.cluster import Cluster
from tests.servers.packages.programs import build_server


@pytest.fixture(params=["go", "rust"])
def language(request):
    return request.param


@pytest.fixture
def make_cluster(language, tmp_path):
    """Return a function that creates a cluster of any size, with no node running yet."""
    with contextlib.ExitStack() as exits:

        def make(size=SIZE):
            cluster = Cluster(tmp_path, build_server(language), size)
            return exits.enter_context(contextlib.closing(cluster))

        yield make


@pytest.fixture
def cluster(make_cluster):
    """Return three voters, in which ``order`` is ``paid``."""
    cluster = make_cluster()
    cluster.found(spares=0)
    cluster.put("order", "paid", cluster.voters[0])
    return cluster
