"""Tests that restrictive options of real Vault servers either work or are mentioned in the
error.

``bench.found(n)`` starts a cluster of n nodes, three by default, and ``bench.control`` is the
adapter. A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains
why the member list isn't confirmed.
"""

import contextlib
import functools

import pytest

from guard_tests.servers.vault.cluster import VaultBench
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift_guard.servers.vault.client import RAFT
from tests.servers.bench import find_agreed_leader, get_ids_by_address, until

pytestmark = pytest.mark.slow


@pytest.fixture
def bench(world, tmp_path):
    with contextlib.closing(VaultBench(world, tmp_path)) as bench:
        yield bench


def test_disconnected_standby_is_detected_even_with_redacted_addresses(bench):
    bench.listener_options = "redact_addresses = true\nredact_cluster_name = true"
    bench.found()
    view = bench.control.observe(bench.voters)
    active = find_agreed_leader(view)
    standby, cut_off = (one for one in bench.voters if one != active)
    bench.crash(cut_off)
    bench.listener_options += (
        f'\ncluster_address = "{cut_off}:8209"'  # not where the others look for it
    )
    bench.boot(cut_off)
    until(bench, "its unsealing", lambda: not bench.public(cut_off, "sys/seal-status")["sealed"])

    reports = bench.control.observe(bench.voters).reports

    follows = {at: one.leader == get_ids_by_address(view)[active] for at, one in reports.items()}
    assert follows == {active: True, standby: True, cut_off: False}

    bench.admin(f"{RAFT}/remove-peer", {"server_id": get_ids_by_address(view)[cut_off]})
    (seen,) = bench.control.observe(bench.voters).warnings
    assert seen == f"{cut_off} was removed from the cluster but is still running"


def test_error_mentions_the_listener_option_or_quota_that_blocks_requests(bench):
    bench.found(1)
    (at,) = bench.voters

    def restarted(option):
        bench.crash(at)
        bench.listener_options = option
        bench.boot(at, answers=False)

    def refuses(name):
        return name in " ".join(bench.control.observe([at]).unsupported)

    restarted("redact_version = true")
    until(bench, "redact_version", lambda: refuses("Remove redact_version"))
    for limit in (
        "max_request_size",
        "max_json_array_element_count",
        "max_json_depth",
        "max_json_string_value_length",
        "max_json_token",
        "max_token_header_size",
    ):
        restarted(f"{limit} = 1")
        until(bench, limit, functools.partial(refuses, f"{limit} listener option"))
    restarted(
        f'x_forwarded_for_authorized_addrs = "{at}"\nx_forwarded_for_reject_not_present = true'
    )
    until(bench, "X-Forwarded-For", lambda: refuses("x_forwarded_for_reject_not_present listener"))
    restarted(
        f'proxy_protocol_behavior = "deny_unauthorized"\nproxy_protocol_authorized_addrs = "{at}"'
    )
    until(bench, "PROXY", lambda: "proxy_protocol_behavior" in bench.control.why_unreachable(at))

    restarted("require_request_header = true\ndisable_replication_status_endpoints = true")
    bench.wait_healthy(at)
    bench.admin("sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    view = bench.control.observe([at])
    assert (view.membership, view.unsupported) == (MemberListSource.UNKNOWN, ()), "a quota refills"
    assert "rate_limit_exempt_paths" in view.unknown[0]
    assert "nodes that accepted the request is active" in bench.control.observe([at]).unknown[0]
