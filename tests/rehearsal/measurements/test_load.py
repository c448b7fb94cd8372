"""Tests the rehearsal's load generator and its statistics, with faulty servers and with real
etcd.

``Load(world, url, 50)`` sends 50 requests per second. ``finish(quorum=False)`` tolerates keys that
can't be read back. ``HotKeys`` writes 0, 1, 2 and so on to ``hot-1``, ``hot-2`` and ``hot-3`` in
turn, and reads each value back.
"""

import asyncio
import json
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import ClassVar
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest

from awsstage.core.block import take_block
from awsstage.core.world import World
from awsstage.elb.balancer_state import IDLE_TIMEOUT
from quorumshift_rehearsal.counting.protocols import OWN, KeyValueProtocol
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.load.generator import KEEP_ALIVE_SECONDS, HotKeys
from quorumshift_rehearsal.load.tally import Latencies, Tally
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.reporting import ReporterFailed
from tests.rehearsal.fleet import run_fleet, until

pytestmark = pytest.mark.extended

# The counts


def test_percentiles_are_by_nearest_rank() -> None:
    latencies = Latencies()
    assert latencies.percentile(50) == 0.0
    for milliseconds in range(1, 101):
        latencies.add(milliseconds / 1000)
    assert [latencies.percentile(p) for p in (1, 50, 99, 100)] == [1.0, 50.0, 99.0, 100.0]


def test_the_tally_counts_by_version_and_by_second() -> None:
    tally = Tally()
    tally.add(due=0.1, took=0.002, write=True, version="1", error=None)
    tally.add(due=0.9, took=0.500, write=False, version="1", error=None)
    first = tally.snapshot(1.0)
    tally.add(due=1.1, took=0.300, write=True, version="2", error=None)
    tally.add(due=1.2, took=0.001, write=False, version=None, error="GET: refused")
    second = tally.snapshot(1.5)
    assert (first.total, first.rate, first.versions) == (2, 2.0, {"1": 2})
    # The rate and the versions cover only the time since the previous snapshot.
    assert (second.total, second.rate, second.versions) == (4, 4.0, {"2": 1})
    assert second.last_error == "GET: refused"
    result = tally.result(acknowledged=2, lost=0)
    # Only a write counts as a stall, so the 500 ms read doesn't.
    assert (result.total, result.failed, result.longest_stall_ms) == (4, 1, 300.0)
    assert result.failed_writes == 0
    assert [(s.at, s.total, s.failed, s.versions) for s in result.timeline] == [
        (0, 2, 0, {"1": 2}),
        (1, 2, 1, {"2": 1}),
    ]
    assert [(f.at, f.what, f.count) for f in result.errors] == [(1.2, "GET: refused", 1)]


@pytest.mark.parametrize(("recovers", "stall_ms"), [(True, 35_010), (False, 34_500)])
def test_a_stall_lasts_until_a_write_is_acknowledged(recovers, stall_ms):
    tally = Tally()
    tally.add(due=0, took=0.01, write=True, version="1", error=None)
    for due in range(1, 36):
        tally.add(due=due, took=0.5, write=True, version=None, error="PUT: 503")
    if recovers:
        tally.add(due=36, took=0.01, write=True, version="1", error=None)
    assert tally.result(acknowledged=1, lost=0).longest_stall_ms == stall_ms


def test_slow_write_counts_toward_the_second_in_which_it_was_due() -> None:
    tally = Tally()
    tally.began = 1_700_000_000.0
    tally.add(due=0.5, took=0.0042, write=True, version="1", error=None)
    tally.add(due=0.6, took=0.9, write=False, version="1", error=None)
    assert [(s.at, s.longest_write_ms) for s in tally.snapshot(1.0).recent] == [(0, 4.2)]
    tally.add(due=2.5, took=0.002, write=False, version="1", error=None)
    tally.add(due=0.7, took=3.25, write=True, version="1", error="PUT: 503")
    seen = tally.snapshot(4.0)
    assert [(s.at, s.total, s.longest_write_ms) for s in seen.recent] == [(0, 3, 3250.0), (2, 1, 0)]
    result = tally.result(acknowledged=1, lost=0)
    assert result.timeline == seen.recent
    assert result.began == seen.began == 1_700_000_000.0


def test_version_served_is_the_most_common_among_recent_responses() -> None:
    tally = Tally()
    for version in ["1"] * 500 + ["2"] * 60 + ["1"] * 40:
        tally.add(due=0, took=0, write=True, version=version, error=None)
    assert tally.result(acknowledged=0, lost=0).version_served == "2"  # 60 of the last 100


# Against servers that misbehave


class KeyValueHandler(BaseHTTPRequestHandler):
    """A key-value server. Tests inject faults with ``spoil(request, key)``, which returns true if
    it handled the request."""

    protocol_version = "HTTP/1.1"
    store: ClassVar[dict[str, str]]
    spoil: ClassVar[Callable[[KeyValueHandler, str], bool]]

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"])).decode()
        key = self.path.rpartition("/")[2]
        if not type(self).spoil(self, key):
            self.store[key] = value
            self.answer(200, {})

    def do_GET(self) -> None:
        parts = urlsplit(self.path)
        if parts.query:
            after = parse_qs(parts.query).get("after", [""])[0]
            items = dict(sorted((k, v) for k, v in self.store.items() if k > after)[:500])
            self.answer(200, {"items": items, "more": len(items) == 500})
        else:
            key = parts.path.rpartition("/")[2]
            if not type(self).spoil(self, key):
                self.answer(200, {"value": self.store.get(key, "")})

    def answer(self, status: int, body: dict[str, object]) -> None:
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.send_header("X-Version", "1")
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the access log."""


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    world = World(block=take_block(), speed=60.0, directory=tmp_path)
    yield world
    world.processes.close()
    world.block.lock.close()


@pytest.fixture
def keeper(world: World) -> Iterator[tuple[str, type[KeyValueHandler]]]:
    """The URL and handler class of a running key-value server."""
    handler = type("Spoiled", (KeyValueHandler,), {"store": {}, "spoil": lambda *_: False})
    with ThreadingHTTPServer((world.block.balancer, 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield f"http://{world.block.balancer}:{server.server_port}", handler
        server.shutdown()
        thread.join()


def parse_key_number(key: str) -> int:
    return int(key.rpartition("-")[2])


def test_client_keep_alive_is_shorter_than_the_load_balancer_idle_timeout() -> None:
    assert KEEP_ALIVE_SECONDS <= IDLE_TIMEOUT / 2


@pytest.mark.slow
def test_errors_disconnects_and_wrong_values_are_counted_and_not_retried(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, handler = keeper
    asked: list[str] = []

    def spoil(request: KeyValueHandler, key: str) -> bool:
        asked.append(key)
        if request.command == "GET":
            request.answer(200, {"value": "wrong"})
        elif parse_key_number(key) == 4:
            request.answer(500, {"error": "out of order"})
        elif parse_key_number(key) == 6:  # a kept-alive connection is closed without an answer
            request.close_connection = True
        else:
            return False
        return True

    handler.spoil = spoil
    load = Load(world, url, 50)
    load.start()
    until(lambda: load.snapshot().total >= 20)
    result = load.finish()
    counts = {failure.what: failure.count for failure in result.errors}
    wrong = counts.pop("GET: 200, but the value is wrong: 'wrong'")
    assert wrong >= 9  # about half of the requests are reads
    assert counts == {
        "PUT: 500 out of order": 1,
        "PUT: ServerDisconnectedError: Server disconnected": 1,
    }
    assert result.failed == wrong + 2
    assert (result.lost, result.unreadable, result.failed_writes) == (0, 0, 2)
    assert [parse_key_number(key) for key in asked if parse_key_number(key) in (4, 6)] == [4, 6]


@pytest.mark.slow
def test_acknowledged_writes_that_are_missing_or_wrong_are_lost(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, handler = keeper
    load = Load(world, url, 100)
    load.start()
    until(lambda: load.snapshot().total >= 30)
    victims = sorted(handler.store)[:3]
    del handler.store[victims[0]], handler.store[victims[1]]
    handler.store[victims[2]] = "something else"
    assert load.finish().lost == 3


@pytest.mark.slow
def test_writes_that_cannot_be_read_back_count_as_unreadable_instead_of_lost(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    """The server returns one page of ten keys, which shows that the deleted key is lost, and then
    fails."""
    url, handler = keeper

    def only_the_first_page(request: KeyValueHandler) -> None:
        first = parse_qs(urlsplit(request.path).query).get("after", [""]) == [""]
        items = dict(sorted(request.store.items())[:10])
        request.answer(200 if first else 503, {"items": items, "more": True})

    load = Load(world, url, 100)
    load.start()
    until(lambda: load.snapshot().total >= 60)
    del handler.store[min(handler.store)]
    setattr(handler, "do_GET", only_the_first_page)  # noqa: B010 # else it is taken for an override
    result = load.finish(quorum=False)
    assert (result.lost, result.unreadable) == (1, result.acknowledged - 11)
    with pytest.raises(ReporterFailed, match="could not read back"):
        load.finish()
    assert "503" in (world.directory / "load.log").read_text()


@pytest.mark.slow
def test_slow_responses_do_not_reduce_the_request_rate(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, handler = keeper

    def spoil(_request: KeyValueHandler, _key: str) -> bool:
        time.sleep(0.5)
        return False

    handler.spoil = spoil
    load = Load(world, url, 40)
    load.start()
    until(lambda: load.snapshot().at >= 1.0)
    result = load.finish()
    assert result.failed == 0
    assert result.p50_ms >= 500
    assert result.timeline[0].total == 40


@pytest.mark.slow
def test_killed_load_generator_raises_an_error_with_its_exit_code(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, _ = keeper
    load = Load(world, url, 10)
    load.start()
    for child in world.processes._children:
        child.kill()

    def dead() -> bool:
        try:
            load.snapshot()
        except ReporterFailed as error:
            return "exited with code -9" in str(error)
        return False

    until(dead)
    with pytest.raises(ReporterFailed, match="exited with code -9"):
        load.finish()


def test_load_fails_to_start_if_the_service_is_unreachable(world: World) -> None:
    load = Load(world, f"http://{world.block.balancer}:1", 100)
    with pytest.raises(ReporterFailed, match="check that the service is running"):
        load.start()


# With the user's own requests


def start_own_load(world: World, url: str) -> Load:
    write, read = 'PUT /kv/{key} {"text": "{value}"}', "GET /kv/{key}"
    load = Load(world, url, 100, protocol=OWN, write=write, read=read)
    load.start()
    until(lambda: load.snapshot().total >= 30)
    return load


@pytest.mark.slow
def test_own_writes_are_lost_if_missing_or_wrong_and_unreadable_after_any_other_error(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, handler = keeper
    content_types = set()

    def spoil(request: KeyValueHandler, key: str) -> bool:
        if request.command == "PUT":
            content_types.add(request.headers["Content-Type"])
            return False
        # These responses contain the value, so only their status shows that they're no good.
        if status := {2: 404, 4: 503}.get(parse_key_number(key)):
            request.answer(status, {"value": request.store[key]})
        return bool(status)

    handler.spoil = spoil
    load = start_own_load(world, url)
    first = min(handler.store)
    assert json.loads(handler.store[first]) == {"text": value_for_key(first)}
    handler.store[first] = "something else"
    result = load.finish(quorum=False)
    assert (result.lost, result.unreadable, result.failed_writes) == (2, 1, 0)
    assert content_types == {"application/json"}


@pytest.mark.slow
def test_a_redirect_does_not_acknowledge_an_own_write(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    url, handler = keeper

    def redirect(request: KeyValueHandler, key: str) -> bool:
        if redirects := parse_key_number(key) == 2:
            request.send_response(307)
            request.send_header("Location", "/kv/moved-1")
            request.send_header("Content-Length", "0")
            request.end_headers()
        return redirects

    handler.spoil = redirect
    result = start_own_load(world, url).finish()
    assert (result.failed_writes, result.lost, result.errors[0].what) == (1, 0, "PUT: 307 ")


@pytest.mark.slow
def test_a_restore_excuses_only_the_writes_that_followed_the_snapshot(
    world: World, keeper: tuple[str, type[KeyValueHandler]]
) -> None:
    """The restore also drops the first key, and one that the restored cluster acknowledged."""
    url, handler = keeper
    load = start_own_load(world, url)
    snapshot_at = time.time()
    in_snapshot = len(handler.store)
    until(lambda: len(handler.store) > in_snapshot + 10)
    restored_at = time.time()
    keys = list(handler.store)
    until(lambda: len(handler.store) > len(keys) + 10)
    dropped = [keys[0], *keys[in_snapshot + 1 :], list(handler.store)[-1]]
    for key in dropped:
        del handler.store[key]
    result = load.finish(snapshot_gap=(snapshot_at, restored_at))
    assert result.lost == len(dropped)
    assert 2 <= result.restore.lost < 5  # a response may have been in flight at `restored_at`
    assert 10 < result.restore.before_snapshot <= in_snapshot


# Against the real service


@pytest.mark.slow
def test_hung_or_killed_leader_causes_no_failed_request_or_lost_write(tmp_path: Path) -> None:
    """The observer sees both elections, and no quorum loss until a second voter dies."""
    with run_fleet(tmp_path, size=3) as fleet:
        observer = Observer(fleet.world, fleet.instances)
        observer.start()
        first = until(lambda: observer.snapshot().leader)
        others = [address for address in fleet.tasks if address != first]
        load = Load(fleet.world, f"http://{first}:8080", 100)
        load.start()
        etcd = fleet.etcd(first)
        assert etcd is not None
        os.kill(etcd, signal.SIGSTOP)
        second = until(lambda: next(iter({observer.snapshot().leader} - {first}), None))
        os.kill(etcd, signal.SIGCONT)
        until(lambda: all(member.answering for member in observer.snapshot().members))
        fleet.kill(second)
        third = until(lambda: next(iter({observer.snapshot().leader} - {second}), None))
        served = load.snapshot().total
        until(lambda: load.snapshot().total > served + 100)
        result = load.finish()
        assert (result.failed, result.lost, result.errors) == (0, 0, ())
        assert result.acknowledged >= 150

        seen = observer.snapshot()
        assert seen.has_quorum
        assert seen.quorum_lost_seconds == 0
        assert seen.leader_changes >= 2
        assert 0.5 < seen.longest_gap_seconds < 10  # etcd waits a second before it elects

        fleet.kill(third)
        until(lambda: not observer.snapshot().has_quorum)
        until(lambda: observer.snapshot().quorum_lost_seconds > 0.3)
        whole = observer.finish()
        assert whole.quorum_lost_seconds > 0.3
        assert [voters.voters for voters in whole.voters] == [tuple(sorted([first, *others]))]
        assert whole.leader_changes == len(whole.leaders) - 1
        assert [led.leader for led in whole.leaders][:2] == [first, second]


# Keys that are overwritten


def overwrite_keys_until(url, done):
    """Overwrite and read a few keys until ``done`` is set. Return the counts of stale reads and
    lost updates."""

    async def run():
        async with aiohttp.ClientSession() as session:
            hot = HotKeys(session, url, KeyValueProtocol())
            writing = asyncio.create_task(hot.overwrite())
            await asyncio.to_thread(done.wait)
            writing.cancel()
            return await hot.finish(60)

    return asyncio.run(run())


def inject_fault(handler, spoil, writes=9):
    """Call ``spoil(request, key, writes so far)`` on each request. Return an event that is set
    after ``writes`` writes."""
    done, count = threading.Event(), [0]

    def each(request, key):
        count[0] += request.command == "PUT"
        if count[0] >= writes:
            done.set()
        return spoil(request, key, count[0])

    handler.spoil = each
    return done


def test_failed_write_that_is_applied_late_is_not_a_stale_read_or_lost_update(keeper):
    url, handler = keeper

    def late(request, key, write):
        if write == 1 and request.command == "PUT":
            request.answer(503, {})
            return True
        if write == 4 and request.command == "GET":
            request.store[key] = "0"
        return False

    found = overwrite_keys_until(url, inject_fault(handler, late))
    assert (found.stale_reads, found.lost_updates) == (0, 0)
    assert found.reads >= 7


def test_stale_reads_lasting_300_ms_are_detected(keeper):
    url, handler = keeper
    frozen = {}

    def stale(request, key, write):
        if write == 4 and not frozen:
            frozen.update(request.store)
        if request.command == "PUT" or not frozen:
            return False
        now = time.monotonic()
        if within := now < frozen.setdefault("until", now + 0.3):
            request.answer(200, {"value": frozen[key]})
        return within

    found = overwrite_keys_until(url, inject_fault(handler, stale))
    assert found.stale_reads >= 1
    assert found.lost_updates == 0
    assert found.examples[0] == "stale read: hot-1 was '0' after '3' was acknowledged"


def test_an_update_that_is_acknowledged_and_dropped_is_lost(keeper):
    url, handler = keeper

    def dropping(request, key, write):
        drops = write > 3 and request.command == "PUT" and key == "hot-2"
        if drops:
            request.answer(200, {})
        return drops

    found = overwrite_keys_until(url, inject_fault(handler, dropping))
    assert found.lost_updates == 1
    assert found.examples[0].startswith("lost update: hot-2 was '1' after")
