"""These tests need the compiled example, so only ``make hashicorps`` collects them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.servers.hashicorp.cluster import NODE, HashicorpBench

collect_ignore_glob = [] if NODE else ["test_*.py"]


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[HashicorpBench]:
    """Three voters with a leader, and three nodes that wait."""
    with contextlib.closing(HashicorpBench(tmp_path)) as bench:
        bench.found()
        yield bench
