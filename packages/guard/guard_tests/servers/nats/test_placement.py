"""Tests moving NATS streams off a server, and refusing moves that would fail or lose data.

``ORDERS`` has replicas on servers a, b and c, and ``LOG`` only on a. Server d is new.
``bench.fill(name, replicas)`` creates a stream with 50 messages, of which its consumer, if any,
acknowledges 30.

``StorageUsage`` takes a limit and the bytes used. The 250 passed to ``NatsRaft`` is how many log
entries a replica may lag. The Debian releases ``bookworm`` and ``trixie`` have NATS 2.9 and 2.10.
"""

import signal
from dataclasses import replace

import pytest

from guard_tests.servers.nats.cluster import ACCOUNTS
from guard_tests.servers.nats.sample_streams import LOG, ORDERS, make_peer
from quorumshift.domain.errors import ChangeRefused
from quorumshift_guard.servers.nats.control import NatsRaft
from quorumshift_guard.servers.nats.placement import (
    choose_next_moves,
    find_obstacles,
    has_pinned_streams,
)
from quorumshift_guard.servers.nats.replies import (
    ConsumerProgress,
    Messages,
    Replica,
    Server,
    StorageUsage,
)
from tests.servers.bench import get_ids_by_address, retry_while_transient, until

FREE_STORAGE = {False: StorageUsage(1000, 0), True: StorageUsage(1000, 0)}
"""Usage of the file store (key ``False``) and the memory store (key ``True``)."""
BIG = replace(ORDERS, messages=Messages(count=1, size=600))
# A single-replica consumer of ORDERS that has acknowledged 30 messages.
BILLING = Replica("APP", "orders", "billing", 1, "a", (), False, progress=ConsumerProgress(30, 30))
ZONES = {name: {"tags": {f"az:{name}"}, "unique_tag": "az"} for name in "abc"}
# Moves are safe from 2.12 for sealed streams, and from 2.15 for single-replica consumers.
OLD_VERSION = {"version": (2, 10, 27)}


def make_servers(replicas, **changes):
    """Return servers a, b and c, with ``replicas`` on a. ``changes`` edits or adds servers by
    name."""
    template = Server("", "", "", frozenset(), (2, 15, 1), "", True, "a", 3, (), (), "", None)
    servers = [
        replace(
            template,
            **{"address": name, "name": name, "room": FREE_STORAGE, **changes.get(name, {})},
        )
        for name in dict.fromkeys((*"abc", *changes))
    ]
    return [replace(servers[0], replicas=tuple(replicas)), *servers[1:]]


@pytest.mark.parametrize(
    ("held", "changes", "says"),
    [
        ([ORDERS], {"d": {}}, ""),
        ([ORDERS], {}, "every server already has a replica"),
        ([ORDERS, BILLING], {}, "give that consumer 3 replicas"),
        ([replace(ORDERS, peers=tuple(map(make_peer, "bcd")))], {"d": {}}, ""),  # already moving
        ([ORDERS], {"d": {"tags": {"!jetstream"}}}, "!jetstream"),
        ([replace(LOG, tags=("ssd",))], {"c": {"tags": {"ssd"}}}, ""),
        ([replace(LOG, tags=("ssd",))], {}, "placement tags ssd"),
        ([replace(ORDERS, tags=("!hdd",))], {"d": {"tags": {"hdd"}}}, "placement tags !hdd"),
        ([ORDERS], {**ZONES, "d": ZONES["a"]}, ""),
        ([ORDERS], {**ZONES, "d": ZONES["b"]}, "start the new task in az:a"),
        ([ORDERS], {**ZONES, "d": {}}, "unique_tag"),
        ([BIG], {"d": {}}, ""),
        ([BIG, replace(BIG, stream="more")], {"d": {}}, "d has only 400 free"),
        ([BIG], {"d": {"room": {False: StorageUsage(1000, 0, reserved=500)}}}, "max_file_store"),
        (
            [replace(BIG, in_memory=True)],
            {"d": {"room": {True: StorageUsage(0, 0)}}},
            "max_memory_store",
        ),
        ([replace(ORDERS, max_bytes=1001)], {"d": {}}, "needs 1,001 bytes"),
        # Server b is too small, but c has room.
        ([replace(LOG, messages=BIG.messages)], {"b": {"room": {False: StorageUsage(9, 0)}}}, ""),
        ([replace(BIG, quota=StorageUsage(2000, 1800))], {"d": {}}, "account's max_file"),
        ([replace(BIG, sealed=True)], {"d": {}}, ""),
        ([replace(BIG, sealed=True)], {"d": OLD_VERSION}, "sealed"),
        ([ORDERS, BILLING], {"d": {}}, ""),
        (
            [ORDERS, BILLING],
            {"b": OLD_VERSION, "d": {}},
            "may lose the consumer's acknowledgements",
        ),
        # The consumer has no acknowledgements to lose.
        ([ORDERS, replace(BILLING, progress=ConsumerProgress())], {"d": OLD_VERSION}, ""),
        ([ORDERS, replace(BILLING, progress=None)], {"d": OLD_VERSION}, ""),  # not durable
        ([replace(LOG, account="a.b")], {}, "a dot"),
    ],
)
def test_find_obstacles_explains_why_a_stream_cannot_move_safely(held, changes, says):
    """``held`` lists server a's replicas. An empty ``says`` means that they can all move."""
    members = make_servers(held, **changes)
    streams = [one for one in held if not one.consumer]
    found = [" ".join(one) for one in find_obstacles(members[0], streams, members)]
    assert says in found[0] if says else found == []


@pytest.mark.parametrize(("zone", "stays"), [("a", False), ("b", True)])
def test_streams_are_pinned_unless_the_new_server_is_in_the_same_zone(zone, stays):
    members = make_servers([ORDERS], **ZONES, d=ZONES[zone])
    assert has_pinned_streams(members[0], members) is stays


def test_moves_in_progress_count_against_the_batch_size_and_the_account_quota():
    """A batch has ten moves. A stream with an extra replica is already moving."""
    moving = replace(BIG, peers=tuple(map(make_peer, "bcd")))
    assert choose_next_moves([moving] * 4 + [LOG] * 20) == [LOG] * 6
    limited = replace(BIG, quota=StorageUsage(9000, 7500))  # room for two 600-byte moves
    assert choose_next_moves([limited] * 3) == [limited] * 2
    assert choose_next_moves([moving, moving, limited, LOG]) == [LOG]


@pytest.mark.slow
def test_static_membership_drains_only_in_memory_data_before_a_restart(start):
    bench = start(options=lambda number: {"server_tags": ["disk:big"] * (number == 0) + ["any"]})
    bench.fill("pinned", 1, consumer={}, placement={"tags": ["disk:big"]})
    bench.fill("cache", 1, consumer={}, storage="memory")
    bench.fill("log", 1, consumer={"mem_storage": True})
    static, members = NatsRaft(bench.client, 250, managed=False), get_ids_by_address(bench.view())
    for at in bench.voters:
        retry_while_transient(bench, lambda at=at: static.drain(members[at], bench.voters))
        until(
            bench, "moves", lambda at=at: not static.observe(bench.voters).reports[at].sole_copies
        )
        bench.wait_whole()
        bench.crash(at, signal.SIGTERM)
        bench.boot(at)
        bench.wait_whole()
    assert list(bench.copies("pinned")) == [bench.voters[0]]
    assert [bench.acknowledged(name) for name in ("pinned", "cache", "log")] == [30] * 3


@pytest.mark.slow
def test_single_replica_consumer_blocks_a_drain_until_a_new_server_joins(start):
    bench = start()
    bench.fill("orders", 3, consumer={"num_replicas": 1, "mem_storage": True})
    (at,) = bench.copies("orders", "billing")
    for managed in (True, False):
        raft = NatsRaft(bench.client, 250, managed=managed)
        view = raft.observe(bench.voters)
        assert view.reports[at].sole_copies == ("consumer billing of stream APP/orders",)
        assert "consumer billing" in " ".join(view.warnings)
        with pytest.raises(ChangeRefused, match="give that consumer 3 replicas"):
            raft.drain(get_ids_by_address(view)[at], bench.voters)
    bench.join()
    bench.remove(at)
    assert bench.acknowledged("orders") == 30


@pytest.mark.slow
@pytest.mark.parametrize("release", ["bookworm", "trixie"])
def test_old_versions_refuse_to_move_sealed_streams_and_single_replica_consumers(start, release):
    bench = start(release)
    bench.fill("log", 1, consumer={})
    bench.join()
    (at,) = bench.copies("log")
    with pytest.raises(ChangeRefused, match="may lose the consumer's acknowledgements"):
        bench.remove(at)
    assert not NatsRaft(bench.client, 250, managed=False).observe([at]).reports[at].sole_copies

    bench.fill("archive", 3)
    bench.seal("archive")
    until(bench, "the warning", lambda: "it is sealed" in " ".join(bench.view().warnings))
    holders = bench.copies("archive").keys()
    with pytest.raises(ChangeRefused, match="it is sealed"):
        bench.remove(min(holders - {at}))
    assert bench.copies("archive").keys() == holders
    assert bench.acknowledged("log") == 30


@pytest.mark.slow
def test_removal_is_refused_if_the_new_server_lacks_storage(start):
    """The stream has 3 MB, and the new server (number 3) has room for 1 MiB."""
    small = {"jetstream": {"max_file_store": 1 << 20}}
    bench = start(options=lambda number: small if number == 3 else {})
    bench.fill("orders", 3, size=60_000)
    new = bench.join()
    with pytest.raises(ChangeRefused, match=f"{new} has only 1,048,576 free.*max_file_store"):
        bench.remove(bench.voters[0])
    assert bench.copies("orders").keys() == set(bench.voters)


@pytest.mark.slow
def test_server_restarted_with_too_small_a_max_file_store_reports_no_space(start):
    bench = start()
    bench.fill("orders", 3, size=60_000)
    bench.options = lambda _: {"jetstream": {"max_file_store": 1 << 20}}
    bench.crash(at := bench.voters[0], signal.SIGTERM)
    bench.boot(at)
    until(
        bench, "its report", lambda: (own := bench.view().reports.get(at)) and own.no_space_reason
    )
    assert "max_file_store limit of 1,048,576" in bench.view().reports[at].no_space_reason


@pytest.mark.slow
def test_removal_is_refused_if_a_move_would_exceed_the_account_limit(start):
    """Three replicas use 9 MB, and a move needs 3 MB for a fourth."""
    limited = {**ACCOUNTS["APP"], "jetstream": {"max_file": 11_000_000}}
    bench = start(options=lambda _: {"accounts": {"APP": limited}})
    bench.fill("orders", 3, size=60_000)
    bench.join()

    def all_count():  # the servers exchange their usage now and then
        return all(one.quota.used > 9_000_000 for one in bench.copies("orders").values())

    until(bench, "the account's usage", all_count)
    with pytest.raises(ChangeRefused, match="account's limit of 11,000,000 bytes"):
        bench.remove(bench.voters[0])


@pytest.mark.slow
def test_with_unique_tag_only_the_server_in_the_new_servers_zone_can_be_removed(start):
    def zone(number):
        return {"server_tags": [f"az:{min(number, 2)}"], "jetstream": {"unique_tag": "az"}}

    bench = start(options=zone)
    bench.fill("orders", 3)
    new, (first, second, partner) = bench.join(), bench.voters
    reports = bench.view().reports
    assert {at for at in reports if reports[at].cannot_leave} == {first, second}
    with pytest.raises(ChangeRefused, match="unique_tag"):
        bench.remove(first)
    bench.remove(partner)
    assert bench.copies("orders").keys() == {first, second, new}
