"""Tests real Consul and Nomad servers with options that restrict the adapter's calls.

Errors must mention the responsible option instead of blaming the ACL token.

``more`` holds extra server settings. ``bench.control`` is the adapter, and ``bench.spare(n)`` is an
address outside the cluster. A view's ``unsupported`` lists problems that an operator must fix, and
``unknown`` explains why the member list isn't confirmed.
"""

import contextlib
import socket

import pytest

from guard_tests.servers.autopilot.cluster import AUTOPILOT_PATH, AutopilotBench
from quorumshift.adapters.access import Access
from quorumshift.domain.errors import SnapshotFailed
from quorumshift_guard.servers.autopilot.control import AutopilotSnapshots
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient, until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("allow_write_http_from", "127.0.0.2/32"),
        ("block_endpoints", "/v1/agent/self"),
        ("block_endpoints", "/v1/operator/autopilot"),
        ("block_endpoints", "/v1/operator/raft"),
    ],
)
def test_consul_refusal_mentions_the_http_config_option_instead_of_the_token(
    tmp_path, option, value
):
    more = {"http_config": {option: [value]}}
    with contextlib.closing(AutopilotBench("consul", tmp_path, size=1, more=more)) as bench:
        until(bench, "a refusal", lambda: bool(bench.control.observe(bench.voters).unsupported))
        (refusal,) = bench.control.observe(bench.voters).unsupported
    assert f"http_config.{option}" in refusal
    assert "token" not in refusal


@pytest.mark.parametrize(
    ("name", "more"),
    [
        (
            "consul",
            {
                "datacenter": "eu",
                "translate_wan_addrs": True,
                "advertise_addr_wan": "127.0.0.9",
                "discovery_max_stale": "1h",
                "ports": {"dns": -1, "serf_wan": -1, "server": 8310},
            },
        ),
        ("nomad", {"region": "eu", "ports": {"rpc": 4657}}),
    ],
)
def test_all_members_are_found_with_a_custom_datacenter_region_or_port(start, name, more):
    bench = start(name, more=more)
    view = bench.control.observe(bench.voters)
    assert {one.address for one in view.members} == set(bench.voters)
    assert (view.unknown, view.unsupported) == ((), ())


def test_blocked_snapshot_endpoint_fails_snapshots_but_not_observations(start):
    bench = start("consul", size=1, more={"http_config": {"block_endpoints": ["/v1/snapshot"]}})
    assert bench.control.observe(bench.voters).unsupported == ()
    with pytest.raises(SnapshotFailed, match="block_endpoints"):
        list(AutopilotSnapshots(bench.kind, bench.port, Access()).snapshot(bench.voters[0], 9))


def test_nomad_connection_limit_is_reported_as_a_temporary_problem(start):
    bench = start("nomad", size=1, more={"limits": {"http_max_conns_per_client": 3}})
    (at,) = bench.voters
    with contextlib.ExitStack() as others:
        for _ in range(30):  # a just-closed connection may still count and block a new one
            others.enter_context(socket.create_connection((at, bench.port)))
            if (view := bench.control.observe([at])).unknown:
                break
    assert "limits.http_max_conns_per_client" in view.unknown[0]
    assert view.unsupported == ()


def test_removed_nomad_server_that_is_still_running_causes_a_warning(start):
    bench = start("nomad", slowness=4)
    view = bench.control.observe(bench.voters)
    gone = next(one for one in bench.voters if one != find_agreed_leader(view))
    retry_while_transient(
        bench, lambda: bench.control.remove(get_ids_by_address(view)[gone], bench.voters)
    )
    warnings = bench.control.observe(bench.voters).warnings
    assert f"{gone} was removed from the cluster but is still running" in warnings


def test_server_configured_as_non_voting_is_reported_as_unhealthy(start):
    bench = start("consul")
    via, new = bench.voters, bench.spare(0)
    settings = {**bench.call(via[0], "GET", AUTOPILOT_PATH).body, "LastContactThreshold": "1ns"}
    assert bench.call(via[0], "PUT", AUTOPILOT_PATH, settings)  # this edition would give it a vote
    bench.more["non_voting_server"] = True
    bench.boot(new)
    retry_while_transient(bench, lambda: bench.control.admit(new, via))
    assert "non_voting_server" in bench.control.observe([*via, new]).reports[new].unhealthy_reason
