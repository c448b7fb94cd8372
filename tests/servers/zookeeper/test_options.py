"""Tests that restrictive ZooKeeper options either work or are mentioned in the error."""

import contextlib

import pytest

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.servers.zookeeper.client import ZooKeeperClient
from quorumshift.servers.zookeeper.control import ZooKeeperRaft
from tests.servers.bench import leader, until
from tests.servers.zookeeper.cluster import PORT, Ensemble, needs_zookeeper

pytestmark = [needs_zookeeper, pytest.mark.slow]
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"


@contextlib.contextmanager
def started(folder, *options):
    with contextlib.closing(Ensemble(folder, *options)) as bench:
        for address, myid in zip(bench.voters, bench.lines, strict=True):
            bench.configure(address, myid, bench.lines)
            bench.start(address)
        yield bench


def static(**credentials):
    access = Access(lambda: NodeCredentials(**credentials))
    return ZooKeeperRaft(ZooKeeperClient(PORT, access), managed=False)


def wait_until_named(bench, option):
    def named():
        view = static().observe(bench.voters)
        return option in " ".join((*view.unsupported, *view.unknown))

    until(bench, f"a message that names {option}", named)


def test_required_sasl_is_reported_as_unsupported(tmp_path):
    with started(tmp_path, "sessionRequireClientSASLAuth=true", SASL) as bench:
        wait_until_named(bench, "sessionRequireClientSASLAuth")
        assert "does not support SASL" in static().observe(bench.voters).unsupported[0]


def test_error_mentions_leader_serves_if_the_leader_accepts_no_clients(tmp_path):
    with started(tmp_path, "leaderServes=no") as bench:
        wait_until_named(bench, "leaderServes=no")


def test_adapter_works_with_enforced_auth_local_sessions_and_digests_disabled(tmp_path):
    options = (
        *("enforce.auth.enabled=true", "enforce.auth.schemes=sasl,digest", SASL),
        *("localSessionsEnabled=true", "digest.enabled=false", "4lw.commands.whitelist=*"),
    )
    raft = static(username="guard", password="not-a-secret")
    with started(tmp_path, *options) as bench:
        until(bench, "all three", lambda: len(raft.observe(bench.voters).reports) == 3)
        assert leader(raft.observe(bench.voters))
        found = raft.compare(bench.voters)
        assert (found.allows_any_removal, found.what.startswith("the number of znodes")) == (
            True,
            True,
        )
        wait_until_named(bench, "enforce.auth.enabled")
