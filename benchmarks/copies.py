"""What it costs to compare the members' copies: its time, and how long it stalls a write."""

from __future__ import annotations

import base64
import contextlib
import itertools
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from kazoo.protocol.serialization import Create
from kazoo.security import OPEN_ACL_UNSAFE

from benchmarks.page import Section, format_section
from guard_tests.servers.zookeeper.cluster import RECONFIG_OPTIONS, SERVER, Ensemble
from quorumshift.adapters.connection import Deadline
from quorumshift.servers.etcd.copies import MAX_HASHED_BYTES
from tests.servers.bench import (
    find_agreed_leader,
    get_ids_by_address,
    retry_while_transient,
    until,
    write_in_background,
)
from tests.servers.etcd.cluster import EtcdBench, server_version

SAMPLE_KEYS = 4000
"""About what the load of a rehearsal writes."""
COMPARISONS = 8
"""In a deployment of three nodes: two checks, and one before each admission and removal."""
MOST_SHARE = 0.05
_BATCH = 100


def measure(command: str) -> Section:
    """Each server under one writer. A share is of the shortest deployment that there can be: a
    bare script that replaces three etcd members, in the same run."""
    rows, missed = [], []
    with tempfile.TemporaryDirectory() as folder:
        with contextlib.closing(EtcdBench(Path(folder, "bare"))) as bare:
            bare.wait_ready()
            transfer = _longest_stall(bare, lambda: _transfer(bare))[1]
            quiet = _longest_stall(bare, lambda: time.sleep(0.1))[1]
            deployment = _replace_all(bare)
        rows += [
            (f"a bare script replaces three etcd {server_version()}, s", f"{deployment:.1f}"),
            ("longest stall of a write, ms: at rest; in transfers", f"{quiet:.0f}; {transfer:.0f}"),
        ]
        for name, bench, has_goal in (
            one for kind in (_etcds, _ensembles) for one in kind(Path(folder))
        ):
            seconds, stall = _longest_stall(bench, lambda bench=bench: _agree(bench))
            share = COMPARISONS * seconds / deployment
            figures = f"{1000 * seconds:.0f}; {share:.1%}; {stall:.0f}"
            rows.append((f"{name}: median, ms; share; longest stall, ms", figures))
            print(*rows[-1], file=sys.stderr, flush=True)
            if has_goal and share > MOST_SHARE:
                missed.append(f"{name}: {share:.1%} of a deployment")
            if has_goal and stall > transfer:
                missed.append(f"{name}: a write stalls longer than in a leader transfer")
    return Section(format_section(command, rows), tuple(missed))


def _etcds(folder: Path) -> Iterator[tuple[str, Any, bool]]:
    """One cluster as it grows, and whether the goals hold for that size."""
    with contextlib.closing(EtcdBench(folder / "etcd")) as bench:
        bench.wait_ready()
        bench.speak_grpc()  # the gateway of an old etcd cannot hash
        keys = (base64.b64encode(b"key-%d" % number).decode() for number in itertools.count())

        def add(count: int, size: int) -> None:
            value = base64.b64encode(bytes(size)).decode()
            for _ in range(count // _BATCH):
                puts = [{"request_put": {"key": next(keys), "value": value}} for _ in range(_BATCH)]
                assert bench.client.post(bench.voters[0], "/v3/kv/txn", {"success": puts}, 30).ok

        add(SAMPLE_KEYS, 32)
        yield f"etcd, {SAMPLE_KEYS:,} keys", bench, True
        add(9 * SAMPLE_KEYS, 32)
        yield f"etcd, {10 * SAMPLE_KEYS:,} keys", bench, True
        add(MAX_HASHED_BYTES // 1800, 1000)
        status = bench.client.post(bench.voters[0], "/v3/maintenance/status", {}, 30).body
        yield f"etcd, {int(status['dbSizeInUse']) >> 20} MiB", bench, False


def _ensembles(folder: Path) -> Iterator[tuple[str, Any, bool]]:
    for word, what in (("hash", "digest"), ("srvr", "count")) if SERVER else ():
        options = (*RECONFIG_OPTIONS, f"4lw.commands.whitelist={word}")
        with contextlib.closing(Ensemble(folder / word, *options)) as bench:
            request = Create("/key-", bytes(32), OPEN_ACL_UNSAFE, 2)  # sequential
            with bench.found().client.session(bench.voters[0], Deadline(300)) as session:
                for _ in range(10 * SAMPLE_KEYS // _BATCH):
                    session.send(request, _BATCH)
                    for _ in range(_BATCH):
                        session.receive(request)
            yield f"ZooKeeper's {what}, {10 * SAMPLE_KEYS:,} znodes", bench, True


def _agree(bench: Any) -> None:
    found = bench.control.compare(bench.voters)
    if not found.allows_any_removal:
        raise RuntimeError(f"a false alarm: {found.sentence}")


def _transfer(bench: EtcdBench) -> None:
    view = bench.control.observe(bench.voters)
    other = next(
        raft_id
        for at, raft_id in get_ids_by_address(view).items()
        if at != find_agreed_leader(view)
    )
    retry_while_transient(bench, lambda: bench.control.transfer(other, bench.voters))


def _longest_stall(bench: Any, action: Callable[[], None]) -> tuple[float, float]:
    """Do the action as often as a deployment compares. Returns its median in seconds, and the
    longest time between two acknowledged writes in milliseconds."""
    acknowledged, taken = [], []

    def write(number: int) -> None:
        if bench.write("load", str(number), bench.voters[0]):
            acknowledged.append(time.perf_counter())

    with write_in_background(write, writers=1):
        until(bench, "a write", lambda: bool(acknowledged))
        for _ in range(COMPARISONS):
            began = time.perf_counter()
            action()
            ended = time.perf_counter()
            taken.append(ended - began)
            until(bench, "a later write", lambda ended=ended: acknowledged[-1] > ended)
    stall = max(later - earlier for earlier, later in itertools.pairwise(acknowledged))
    return statistics.median(taken), 1000 * stall


def _replace_all(bench: EtcdBench) -> float:
    began, raft = time.perf_counter(), bench.control

    def swap(old: str, new: str) -> None:
        via = [at for at in bench.addresses() if bench.running(at)]
        retry_while_transient(bench, lambda: raft.admit(new, via))
        bench.boot(new)
        members = get_ids_by_address(raft.observe(via))
        retry_while_transient(bench, lambda: raft.promote(members[new], via))
        retry_while_transient(bench, lambda: raft.transfer(members[new], [*via, new]))
        retry_while_transient(bench, lambda: raft.remove(members[old], [new, *via]))
        bench.crash(old)

    for number, old in enumerate(bench.voters):
        swap(old, bench.spare(number))
    return time.perf_counter() - began
