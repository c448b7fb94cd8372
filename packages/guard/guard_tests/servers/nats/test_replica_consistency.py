"""Tests that comparing NATS replicas detects lost data, and isn't misled by concurrent writes.

In a comparison, ``odd`` lists the servers that differ from the others, and ``can_spare`` returns
whether a server may be removed.

``bookworm``, ``trixie`` and ``sid`` select that Debian release's nats-server, from oldest to
newest.
"""

import asyncio
import contextlib
import threading
from dataclasses import replace

import nats
import pytest
from hypothesis import given
from hypothesis import strategies as st

from guard_tests.servers.nats.sample_streams import make_peer
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.errors import ChangeRefused
from quorumshift_guard.servers.nats.client import MOVE
from quorumshift_guard.servers.nats.copies import Samples
from quorumshift_guard.servers.nats.replies import ConsumerProgress, Messages, Replica, Server
from tests.servers.bench import find_agreed_leader, until

AGREE, DIFFER, UNKNOWN = Agreement.AGREE, Agreement.DIFFER, Agreement.UNKNOWN


def make_samples(
    *rounds, earlier=(), version=(2, 15, 1), current=True, unready="", wanted=3, moving=True
):
    """Return successive samples of one stream or consumer, led by server a.

    ``rounds``: for each sample, the state on servers a, b, c and so on; ``None`` means no replica.
    ``current``, ``unready``: the status of the last server.

    ``earlier`` is a poll from before the first round. With ``moving=False``, a stream that is being
    moved is skipped.
    """

    def servers(states):
        names = "abcd"[: len(states)]
        peers = tuple(
            make_peer(follower, current=current or follower != names[-1]) for follower in names[1:]
        )
        for name, state in zip(names, states, strict=True):
            copy = Replica("APP", "orders", "", wanted, "a", peers, False)
            if isinstance(state, ConsumerProgress):
                copy = replace(
                    copy, consumer="billing", progress=state, messages=Messages(first=11)
                )
            elif state:
                copy = replace(copy, messages=state)
            why, copies = unready * (name == names[-1]), (copy,) if state else ()
            yield Server(
                name, name, "", frozenset(), version, "", True, "a", 3, (), copies, why, None
            )

    samples = Samples(list(servers(rounds[0])), list(servers(earlier)), moving=moving)
    for states in rounds[1:]:
        samples.add(list(servers(states)))
    return samples


def stream(count, last=None, **more):
    """Return the state of a replica with ``count`` messages, up to sequence number ``last``."""
    return Messages(count, 1, count if last is None else last, **more)


EMPTY, DONE = stream(0), ConsumerProgress(30, 30)  # delivered, acknowledged


@pytest.mark.parametrize(
    ("rounds", "more", "agreement", "odd"),
    [
        # Replicas agree once their ranges over the samples overlap.
        ([(stream(50), stream(50), stream(50))], {}, AGREE, ""),
        (
            [(stream(100), stream(103), stream(99)), (stream(140), stream(138), stream(139))],
            {},
            AGREE,
            "",
        ),
        ([(stream(140), stream(138), stream(139))], {}, UNKNOWN, ""),
        (
            [(stream(140), stream(138), stream(139))],
            {"earlier": (stream(100), stream(103), stream(99))},
            AGREE,
            "",
        ),
        (
            [(stream(50), stream(50), EMPTY)],
            {"earlier": (stream(50), stream(50), None)},
            UNKNOWN,
            "",
        ),
        (
            [(stream(100), stream(100), stream(20)), (stream(140), stream(140), stream(90))],
            {},
            UNKNOWN,
            "",
        ),
        # A replica differs if it makes no progress between samples, yet claims to be current.
        ([(stream(50), stream(50), EMPTY)], {}, UNKNOWN, ""),
        ([(stream(50), stream(50), EMPTY)] * 2, {}, DIFFER, "c"),
        ([(EMPTY, stream(50), stream(50))] * 2, {}, DIFFER, "a"),
        ([(stream(50), stream(50), EMPTY)] * 2, {"current": False}, UNKNOWN, ""),
        ([(stream(50), stream(50), EMPTY)] * 2, {"unready": "not current"}, UNKNOWN, ""),
        ([(stream(50), stream(50), None)] * 2, {}, UNKNOWN, ""),
        # A fourth replica means that the stream is being moved.
        ([(stream(50), stream(50), stream(50), EMPTY)] * 2, {}, UNKNOWN, ""),
        ([(stream(50), stream(50), stream(50), EMPTY)] * 2, {"moving": False}, AGREE, ""),
        ([(stream(50), stream(50), EMPTY), (None, None, None)], {}, AGREE, ""),  # stream deleted
        # A gap in a stream that grows, and in a bucket whose keys are overwritten
        (
            [(stream(60), stream(61), stream(42, 62)), (stream(70), stream(71), stream(49, 69))],
            {},
            DIFFER,
            "c",
        ),
        (
            [
                (stream(60, 90), stream(60, 91), stream(40, 92)),
                (stream(60, 190), stream(60, 191), stream(40, 189)),
            ],
            {},
            DIFFER,
            "c",
        ),
        # Messages that are due to be removed
        (
            [(stream(5, 50, expiring=True),) * 2 + (stream(9, 50, expiring=True, overdue=True),)],
            {},
            AGREE,
            "",
        ),
        (
            [(stream(5, 50, expiring=True),) * 2 + (stream(2, 50, expiring=True),)] * 2,
            {},
            DIFFER,
            "c",
        ),
        (
            # Only c still has the acknowledged messages 1 to 45.
            [(Messages(5, 46, 50, 0, True, consumed=45),) * 2 + (stream(50, expiring=True),)],
            {},
            AGREE,
            "",
        ),
        ([(DONE, DONE, ConsumerProgress(30, 20))] * 2, {}, DIFFER, "c"),
        # Consumers aren't compared before 2.10.17.
        ([(DONE, DONE, ConsumerProgress())] * 2, {"version": (2, 10, 16)}, AGREE, ""),
        (
            # The stream starts at sequence 11, so lower acknowledgements make no difference.
            [(ConsumerProgress(30, 10), ConsumerProgress(30, 4), ConsumerProgress(30, 4))],
            {},
            AGREE,
            "",
        ),
    ],
)
def test_comparison_distinguishes_diverged_replicas_from_lagging_replicas(
    rounds, more, agreement, odd
):
    found = make_samples(*rounds, **more).comparison()
    assert (found.agreement, found.odd, found.majority) == (agreement, tuple(odd), bool(odd))


def test_no_server_may_be_removed_if_two_replicas_are_empty_and_one_has_data():
    samples = make_samples(*[(EMPTY, EMPTY, stream(50))] * 2)
    assert not any(map(samples.comparison().can_spare, "abc"))
    assert "Do not stop any node" in samples.comparison().sentence
    assert not any(map(samples.can_spare, "abc"))


@pytest.mark.parametrize(
    ("held", "more", "spared"),
    [
        ((stream(50), stream(50), stream(50)), {}, "abc"),
        ((stream(50), stream(50), EMPTY), {}, "c"),
        ((stream(50), stream(50), EMPTY), {"current": False}, "c"),
        ((EMPTY, stream(50), stream(50)), {}, ""),  # a new replica would copy the empty leader
    ],
)
def test_if_replicas_differ_only_the_diverged_follower_may_be_removed(held, more, spared):
    assert "".join(filter(make_samples(held, held, **more).can_spare, "abc")) == spared


@given(
    st.lists(st.sampled_from([(1, 0), (1, 1), (0, 1), (1, 5)]), min_size=1, max_size=40),
    st.lists(st.tuples(*[st.integers(0, 9)] * 3), min_size=1, max_size=6),
)
def test_replicas_agree_once_they_have_applied_the_same_log(log, steps):
    """Each entry stores and removes messages, and each server applies them at its own pace."""
    states, reached, rounds = [EMPTY], (0, 0, 0), []
    for stored, removed in log:
        states.append(stream(max(0, states[-1].count + stored - removed), states[-1].last + stored))
    for step in (*steps, (len(log),) * 3):
        reached = [min(len(log), at + more) for at, more in zip(reached, step, strict=True)]
        rounds.append([states[at] for at in reached])
    assert make_samples(*rounds).comparison().agreement is AGREE


STREAM_CONFIGS = {
    "growing": {},
    "bucket": {"max_msgs_per_subject": 1},
    "ring": {"max_bytes": 4000},
    "aging": {"max_age": 0.5, "duplicate_window": 0.1},
    "queue": {"retention": "workqueue"},
    "interest": {"retention": "interest"},
    "memory": {"storage": "memory", "max_msgs": 50},
}


@contextlib.contextmanager
def generate_load(bench):
    """Write to a stream of each kind, and consume. Yields how many writes were acknowledged."""
    done, written = threading.Event(), dict.fromkeys(STREAM_CONFIGS, 0)

    async def create(js):
        for name, config in STREAM_CONFIGS.items():
            await js.add_stream(name=name, subjects=[f"{name}.*"], num_replicas=3, **config)
            await js.add_consumer(name, durable_name="all")
        await js.add_consumer("growing", durable_name="some", filter_subject="growing.3")
        await js.add_consumer("ring", durable_name="idle", deliver_policy="new")

    async def write(js, name):
        while not done.is_set():
            with contextlib.suppress(nats.errors.Error):
                await js.publish(f"{name}.{written[name] % 20}", b"x" * (written[name] % 90))
                written[name] += 1
            await asyncio.sleep(0.005)

    async def consume(js, name, durable):
        messages = await js.pull_subscribe_bind(durable, name)
        while not done.is_set():
            with contextlib.suppress(nats.errors.Error, TimeoutError):
                for message in await messages.fetch(5, timeout=0.5):
                    await message.ack()

    async def load(js):
        consumers = [consume(js, name, "all") for name in STREAM_CONFIGS]
        writers = [write(js, name) for name in STREAM_CONFIGS]
        await asyncio.gather(*writers, *consumers, consume(js, "growing", "some"))

    bench.wait_whole()
    bench.do(create)
    thread = threading.Thread(target=bench.as_app, args=(bench.voters[0], load))
    thread.start()
    try:
        until(bench, "the load", lambda: min(written.values()) > 100)
        yield written
    finally:
        done.set()
        thread.join()


@pytest.mark.slow
@pytest.mark.parametrize("release", ["bookworm", "trixie", "sid"])
def test_replicas_agree_under_load_before_and_after_a_server_is_replaced(start, release):
    bench = start(release)

    def agreements():
        found = [bench.control.compare(bench.running()) for _ in range(20)]
        assert [one.sentence for one in found if one.agreement is DIFFER] == []
        assert found[-1].subjects >= len(STREAM_CONFIGS)
        return [one.sentence for one in found if one.agreement is not AGREE]

    with generate_load(bench) as written:
        assert agreements() == []
        bench.join()
        bench.remove(bench.voters[1])
        bench.wait_whole()
        before = dict(written)
        assert agreements() == []
        assert all(written[name] > before[name] for name in STREAM_CONFIGS)


@pytest.mark.slow
@pytest.mark.may_skip
def test_empty_replica_that_claims_to_be_current_is_detected_and_blocks_a_removal(start):
    """The operator moves a sealed stream, which the adapter itself would refuse."""
    bench = start("trixie")
    bench.fill("other", 3)
    bench.fill("archive", 3)
    bench.seal("archive")
    new, (gone, stays, _) = bench.join(), bench.voters
    move = {f"{MOVE}.APP.archive": {"server": f"nats-{gone}"}}
    bench.client.request(find_agreed_leader(bench.view()), move)
    until(bench, "the move", lambda: gone not in bench.copies("archive"))
    bench.wait_whole(4)

    found = bench.control.compare(bench.running())
    if bench.copies("archive")[new].messages.count:
        assert found.agreement is AGREE
        pytest.skip("no empty replica arose: by a race of its own, NATS has filled this one")
    assert (found.agreement, found.odd, found.majority) == (DIFFER, (new,), True)
    assert f"0 messages up to sequence 0 on {new}" in found.sentence
    with pytest.raises(ChangeRefused, match=f"The data on {new} differs"):
        bench.remove(gone)
    assert {gone, stays} < bench.copies("other").keys()
