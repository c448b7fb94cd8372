"""Whose data is saved, under which name, and within what time."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorumshift.domain.errors import (
    Transient,
)
from quorumshift.usecases.snapshots import Snapshots
from tasks import save_snapshot
from tasks.wiring import wiring
from tests.sample import EXECUTION
from tests.tasks.aws import MemoryAws
from tests.usecases.test_patience import Context
from tests.usecases.test_recovering import MemorySnapshots


class Nodes:
    """A snapshot says whose it is, and how long it may take."""

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        yield f"{address} in {seconds:g} s".encode()


@pytest.fixture
def saved(aws: MemoryAws) -> dict[str, bytes]:
    w, bucket = wiring(), MemorySnapshots()
    w.snapshots = Snapshots(w.observer, Nodes(), bucket, w.policy)
    return bucket.saved


@pytest.mark.parametrize(
    ("asked", "data"), [({}, b"b1 in 870 s"), ({"address": "b3"}, b"b3 in 870 s")]
)
def test_the_leader_or_the_named_voter_is_saved_with_time_left_to_clean_up(
    saved: dict[str, bytes], asked: dict[str, str], data: bytes
) -> None:
    told = save_snapshot.handler({"execution": EXECUTION, **asked}, Context(900))
    assert told == {"location": "2026-11-22/one.db", "bytes": len(data)}
    assert saved == {told["location"]: data}


@pytest.mark.parametrize(
    ("asked", "why"), [({}, "nobody leads"), ({"address": "g1"}, "g1 is no voter")]
)
def test_nobody_else_is_saved_instead(
    aws: MemoryAws, saved: dict[str, bytes], asked: dict[str, str], why: str
) -> None:
    aws.service.kill("b1")
    with pytest.raises(Transient, match=f"no snapshot was saved, because {why}"):
        wiring().snapshots.save("one.db", 60, **asked)
    assert saved == {}
