"""Tests that restrictive ZooKeeper options either work or are mentioned in the error."""

import contextlib

import pytest

from guard_tests.servers.zookeeper.cluster import PORT, Ensemble, needs_zookeeper
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft
from tests.servers.bench import find_agreed_leader, until

pytestmark = [needs_zookeeper, pytest.mark.slow]
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"


@contextlib.contextmanager
def start_ensemble(folder, *options):
    with contextlib.closing(Ensemble(folder, *options)) as bench:
        for address, myid in zip(bench.voters, bench.lines, strict=True):
            bench.configure(address, myid, bench.lines)
            bench.start(address)
        yield bench


def make_static_adapter(**credentials):
    access = Access(lambda: NodeCredentials(**credentials))
    return ZooKeeperRaft(ZooKeeperClient(PORT, access), managed=False)


def wait_for_error_about(bench, option):
    """Fail unless an adapter without credentials eventually reports an error about ``option``."""

    def named():
        view = make_static_adapter().observe(bench.voters)
        return option in " ".join((*view.unsupported, *view.unknown))

    until(bench, f"a message that names {option}", named)


def test_required_sasl_is_reported_as_unsupported(tmp_path):
    with start_ensemble(tmp_path, "sessionRequireClientSASLAuth=true", SASL) as bench:
        wait_for_error_about(bench, "sessionRequireClientSASLAuth")
        assert "does not support SASL" in make_static_adapter().observe(bench.voters).unsupported[0]


def test_error_mentions_leader_serves_if_the_leader_accepts_no_clients(tmp_path):
    with start_ensemble(tmp_path, "leaderServes=no") as bench:
        wait_for_error_about(bench, "leaderServes=no")


def test_adapter_works_with_enforced_auth_local_sessions_and_digests_disabled(tmp_path):
    options = (
        *("enforce.auth.enabled=true", "enforce.auth.schemes=sasl,digest", SASL),
        *("localSessionsEnabled=true", "digest.enabled=false", "4lw.commands.whitelist=*"),
    )
    raft = make_static_adapter(username="guard", password="not-a-secret")
    with start_ensemble(tmp_path, *options) as bench:
        until(bench, "all three", lambda: len(raft.observe(bench.voters).reports) == 3)
        assert find_agreed_leader(raft.observe(bench.voters))
        found = raft.compare(bench.voters)
        assert (found.allows_any_removal, found.what.startswith("the number of znodes")) == (
            True,
            True,
        )
        wait_for_error_about(bench, "enforce.auth.enabled")
