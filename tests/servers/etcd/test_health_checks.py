"""Tests what quorumshift believes about etcd's health checks, partly against a real etcd."""

import base64
import re
from http.client import HTTPConnection
from pathlib import Path

import pytest

from quorumshift.adapters.http import post
from quorumshift.config import load
from quorumshift.domain.outage_risks import Outage
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.etcd.health_checks import SAFE_PATH, find_failing_outages
from tests.servers.bench import until
from tests.servers.etcd.cluster import CLIENT, server_version
from tests.servers.etcd.fixtures import start_single_etcd
from tests.synthesized import SMALLEST

CONFIGURATION = load(SMALLEST)
MANUAL = Path(__file__).parents[3] / "docs"
PATHS = (
    "/health",
    "/health?exclude=NOSPACE",
    "/health?serializable=true",
    SAFE_PATH,
    "/livez",
    "/readyz",
    "/readyz?exclude=linearizable_read",
)


def judge_path(path):
    return find_failing_outages(CONFIGURATION, f":{CONFIGURATION.raft.port}{path}")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("CMD etcdctl endpoint health", {Outage.NO_QUORUM, Outage.FULL}),
        ("curl -f http://localhost:2379/health || exit 1", {Outage.NO_QUORUM, Outage.FULL}),
        ("curl -f localhost:2379/health?serializable=true||exit 1", {Outage.FULL}),
        ("curl -f localhost:2381/health?serializable=true", {Outage.FULL}),  # the metrics port
        ('curl -f "localhost:${PORT}/health?serializable=true"', {Outage.FULL}),
        (r"curl -f localhost:2379/health\?exclude=NOSPACE\&serializable=true", set()),
        ("curl localhost:2379/livez && curl localhost:2379/readyz", {Outage.NO_QUORUM}),
        ("curl -f http://localhost:8080/health", None),  # the application's own endpoint
        ("CMD etcdctl endpoint status", None),
    ],
)
def test_a_command_fails_in_the_outages_of_each_request_that_it_makes(command, expected):
    assert find_failing_outages(CONFIGURATION, command) == expected


def test_the_manual_mentions_only_query_strings_that_pass_in_every_outage():
    text = "".join(page.read_text() for page in MANUAL.rglob("*.md"))
    paths = set(re.findall(r"(?<!sys)/health\?[\w=&]+", text))
    assert SAFE_PATH in paths
    assert {path for path in paths if judge_path(path)} == set()


def list_failing_paths(address, paths):
    def request_status(path):
        connection = HTTPConnection(address, CLIENT, timeout=30)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        finally:
            connection.close()

    return {path for path in paths if request_status(path) != 200}


@pytest.mark.slow
@pytest.mark.parametrize("outage", [Outage.FULL, Outage.NO_QUORUM], ids=lambda outage: outage.name)
def test_real_etcd_fails_exactly_the_expected_paths(tmp_path, outage):
    with start_single_etcd(tmp_path / "etcd", quota_backend_bytes="100000") as bench:
        bench.wait_ready()
        (address,) = bench.voters
        paths = {*PATHS} - list_failing_paths(address, PATHS)  # older versions lack some
        assert SAFE_PATH in paths
        if outage is Outage.FULL:
            entry = {"key": "a2V5", "value": base64.b64encode(b"x" * 20_000).decode()}
            until(
                bench,
                "a full database",
                lambda: post(address, CLIENT, "/v3/kv/put", entry, 3.0).status == 429,
            )
        else:
            absent_voter = {"peerURLs": [f"http://{address}:1"]}
            assert post(address, CLIENT, "/v3/cluster/member/add", absent_voter, 10.0).ok
        until(bench, "the outage", lambda: bool(list_failing_paths(address, ["/health"])))
        failing = list_failing_paths(address, paths)

    expected = {path for path in paths if outage in judge_path(path)}
    if outage is Outage.NO_QUORUM and parse_version(server_version()) < (3, 5, 3):
        expected = paths  # these versions ignore serializable=true
    assert failing == expected
