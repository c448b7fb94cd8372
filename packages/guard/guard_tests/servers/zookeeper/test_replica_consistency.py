"""Tests comparing the data on real ZooKeeper servers.

The comparison uses digests if the ``hash`` command is allowed, and znode counts otherwise.

In a comparison, ``what`` describes what was compared, ``odd`` lists the servers that differ from
the majority, and ``spare`` lists those that can be replaced without losing data.
"""

import contextlib

import pytest
from kazoo.protocol.serialization import Create
from kazoo.security import OPEN_ACL_UNSAFE

from guard_tests.servers.zookeeper.cluster import RECONFIG_OPTIONS, Ensemble, needs_zookeeper
from quorumshift.adapters.connection import Deadline
from quorumshift.domain.cluster.replica_consistency import Agreement
from tests.servers.bench import (
    find_agreed_leader,
    retry_while_transient,
    until,
    write_in_background,
)

pytestmark = [needs_zookeeper, pytest.mark.slow]


def create_znodes_in_background(bench, address):
    def create(number):
        with bench.client.session(address, Deadline(30)) as session:
            request = Create(f"/{number}-", b"x", OPEN_ACL_UNSAFE, 2 + number % 2)  # also ephemeral
            session.send(request, 200)
            for _ in range(200):
                session.receive(request)

    return write_in_background(create)


@pytest.mark.parametrize(("words", "what"), [("srvr", "number"), ("hash", "digest")])
def test_replicas_agree_under_load_and_a_replica_that_lost_znodes_is_identified(
    tmp_path, words, what
):
    options = (*RECONFIG_OPTIONS, f"4lw.commands.whitelist={words}")
    with contextlib.closing(Ensemble(tmp_path, *options)) as bench:
        first = find_agreed_leader(bench.found().control.observe(bench.voters))
        with create_znodes_in_background(bench, first):
            found = [bench.control.compare(bench.voters) for _ in range(10)]
        assert {one.agreement for one in found} == {Agreement.AGREE}
        assert len({one.what for one in found}) == 10  # the data changed between comparisons
        assert what in found[0].what

        new = bench.spare(0)  # it gets a snapshot
        retry_while_transient(bench, lambda: bench.control.admit(new, bench.voters))
        bench.boot(new)
        until(bench, "its answer", lambda: new in bench.control.observe([new]).reports)
        assert bench.control.compare([*bench.voters, new]).agreement is Agreement.AGREE
        bench.crash(new)
        assert bench.control.compare([*bench.voters, new]).agreement is Agreement.UNKNOWN

        odd = next(at for at in bench.voters if at != first)
        bench.lose_writes(odd)
        damaged = bench.control.compare(bench.voters)
        assert (damaged.odd, damaged.spare) == ((odd,), (odd,))
