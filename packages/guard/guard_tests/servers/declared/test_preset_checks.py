"""Tests that every check of every preset passes on one response and fails on another.

The checks are read from the presets, so a new check fails here until it has a row in ``TABLE``. A
*situation*, such as ``healthy``, is a named set of responses; see ``replay.py``.
"""

import json
import re
from typing import NamedTuple

import pytest

from guard_tests.servers.declared.replay import list_checks, load_responses


class Row(NamedTuple):
    """Space-separated situations for the check under ``key`` that contains ``fragment``."""

    key: str
    fragment: str
    fails_on: str
    passes_on: str = "healthy"


OWN_SETTINGS = "own-persistent-settings own-transient-settings"
SEARCH = [
    Row("ready", "", "not-joined"),
    Row("members", "", "not-joined"),
    Row("id", "", "no-id"),
    Row("leader", "", "follower"),
    Row("spare", "#/status", "red", passes_on="healthy only-copy"),
    Row("spare", "initializing_shards", "initializing"),
    Row("spare", "relocating_shards", "relocating"),
    Row("spare", "in_flight_fetch", "fetching"),
    Row(
        "spare",
        "routing_table",
        "only-copy initializing",
        passes_on="healthy no-indices only-copy-elsewhere unreplicated no-copy",
    ),
    Row("drain_if", "allocation.enable", OWN_SETTINGS),
    Row("drain_if", "allocation.exclude", OWN_SETTINGS),
    Row("drained", "relocating_shards", "relocating"),
    Row(
        "drained",
        "routing_table",
        "only-copy initializing relocating unreplicated",
        passes_on="healthy no-indices only-copy-elsewhere no-copy",
    ),
    Row("done_if", "", f"healthy {OWN_SETTINGS}", passes_on="draining"),
]
SENTINEL = [
    Row(
        "ready_container",
        "",
        "syncing-replica primary-without-replicas unmonitored",
        passes_on="healthy replica",
    ),
    Row(
        "spare_container", "", "syncing-replica replica-down sentinel-down primary-down unmonitored"
    ),
    Row("leader_container", "", "replica"),
]
TABLE = {
    "cockroachdb": [
        Row("ready", "", "draining"),
        Row("spare_container", "", "under-replicated no-stores"),
    ],
    "elasticsearch": SEARCH,
    "hazelcast": [
        Row("ready", "", "starting"),
        Row("members", "", "alone"),
        Row("spare", "", "migrating"),
    ],
    "kafka": [
        Row("ready_container", "", "stopped wrong-advertised-addresses"),
        Row(
            "spare_container",
            "",
            "under-replicated voter-behind never-caught-up unknown-status no-timestamps",
            passes_on="healthy observer-behind",
        ),
    ],
    "keycloak": [
        Row("ready", "", "starting", passes_on="healthy alone"),
        Row("members", "", "alone"),
    ],
    "mongodb": [
        Row("ready_container", "", "recovering isolated", passes_on="healthy secondary"),
        Row("spare_container", "", "lagging member-down recovering isolated"),
        Row("leader_container", "", "secondary"),
    ],
    "opensearch": SEARCH,
    "other": [Row("ready", "", "starting")],
    "patroni": [
        Row("ready", "", "stopped"),
        Row("members", "", "other-cluster"),
        Row("id", "", "no-id"),
        Row("spare", "pause", "paused no-members"),
        Row(
            "spare",
            "streaming",
            "lagging replica-stopped not-streaming unknown-lag lagging-without-replay-lag",
            passes_on="healthy nofailover-replica-stopped without-replay-lag",
        ),
        Row("leader", "", "replica"),
    ],
    "qdrant": [
        Row("ready", "/readyz", "starting"),
        Row("ready", "/cluster", "candidate", passes_on="healthy follower"),
        Row("members", "", "alone"),
        Row("leader", "", "follower"),
    ],
    "rabbitmq": [
        Row("ready", "", "booting"),
        Row("members", "", "alone"),
        Row("spare", "", "quorum-critical"),
    ],
    "redis": SENTINEL,
    "rqlite": [Row("ready", "", "no-leader"), Row("members", "", "alone")],
    "typesense": [
        Row("ready", "/health", "lagging"),
        Row("ready", "/debug", "candidate", passes_on="healthy follower"),
        Row("leader", "", "follower"),
    ],
    "valkey": SENTINEL,
    "weaviate": [
        Row("ready", "", "starting"),
        Row("members", "", "alone"),
        Row("spare", "", "lagging"),
    ],
    "zeebe": [Row("ready", "", "starting"), Row("caught_up", "", "unhealthy-partition")],
}
OPTIONAL_FIELDS = {
    "routing_table": "filter_path omits it when there are no indices",
    "cluster.routing.allocation.enable": "a setting is listed only when it's set",
    "cluster.routing.allocation.exclude._id": "a setting is listed only when it's set",
    "pause": "Patroni reports it only during a pause",
    "replay_lag": "Patroni before 4.1 reports only lag, which the check then uses",
    "self": "MongoDB reports it only for the member that responds",
}
"""The fields that a healthy server omits, so that a check has to pass without them."""
UNEXPECTED_BODIES = ("", "OK", "null", "true", "{}", "[]", '{"error": "busy", "code": 7}')
CHECKS = list_checks()


def row_matches_check(row, check):
    return row.key == check.key and row.fragment in check.text


def find_row(check):
    rows = [row for row in TABLE.get(check.preset, ()) if row_matches_check(row, check)]
    assert len(rows) == 1, f"add one row to TABLE for {check}"
    return rows[0]


def parametrize_checks(checks):
    """Parametrize a test. Sidecars start processes, so they belong to the extended suite."""
    cases = [
        pytest.param(
            check,
            id=f"{check.preset}-{check.key}",
            marks=[pytest.mark.extended] if check.is_sidecar else [],
        )
        for check in checks
    ]
    return pytest.mark.parametrize("check", cases)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("sidecar")


@parametrize_checks(CHECKS)
def test_a_check_passes_on_one_response_and_fails_on_another(check, folder):
    row = find_row(check)
    expected = dict.fromkeys(row.passes_on.split(), True)
    expected |= dict.fromkeys(row.fails_on.split(), False)
    assert {*expected.values()} == {True, False}
    results = {name: check.passes(load_responses(check.preset, name), folder) for name in expected}
    assert results == expected


@pytest.mark.parametrize("preset", TABLE)
def test_each_row_belongs_to_exactly_one_check(preset):
    for row in TABLE[preset]:
        checks = [
            check for check in CHECKS if check.preset == preset and row_matches_check(row, check)
        ]
        assert len(checks) == 1, row


@parametrize_checks(check for check in CHECKS if not check.is_sidecar)
def test_an_http_check_fails_on_an_unexpected_response(check, folder):
    responses = load_responses(check.preset, find_row(check).passes_on.split()[0])
    path = check.question.path
    unexpected = [(500, responses[path][1])]
    if check.question.reads_json:
        unexpected += [(200, body) for body in UNEXPECTED_BODIES]
    assert [each for each in unexpected if check.passes(responses | {path: each}, folder)] == []


@parametrize_checks(check for check in CHECKS if check.key.endswith("_if"))
def test_unexpected_response_to_drain_if_or_done_if_is_an_error(check):
    """The response must not be treated as a false condition, which would skip the request."""
    for body in UNEXPECTED_BODIES:
        assert not check.ask({check.question.path: (200, body)}).usable, body


@parametrize_checks(check for check in CHECKS if check.is_sidecar)
def test_a_sidecar_fails_on_unexpected_output(check, folder):
    """A response is ``(exit code, output)``. ``needed`` lists the commands that must succeed."""
    healthy = load_responses(check.preset, "healthy")
    needed = [each for each in healthy if not check.passes(healthy | {each: (1, "")}, folder)]
    assert needed
    for output in ("", "{}", "NOAUTH Authentication required.\n"):
        for command in needed:
            if output != healthy[command][1]:
                assert not check.passes(healthy | {command: (0, output)}, folder), (command, output)


@parametrize_checks(check for check in CHECKS if not check.is_sidecar or check.preset == "mongodb")
def test_a_missing_or_null_field_never_turns_a_failure_into_a_pass(check, folder):
    for situation in find_row(check).fails_on.split():
        responses = load_responses(check.preset, situation)
        requests = responses if check.is_sidecar else [check.question.path]
        for request in requests:
            status, body = responses[request]
            for change, damaged in damage_each_field(body):
                passes = check.passes(responses | {request: (status, damaged)}, folder)
                assert not passes, f"{situation}: {request} {change}"


def damage_each_field(body):
    """Yield a JSON body without each of its fields in turn, and with that field set to null."""
    for name in {*re.findall(r'"([A-Za-z_][\w.]*)":', body)} - {*OPTIONAL_FIELDS}:
        yield f"without {name}", body.replace(f'"{name}":', '"renamed":')
        yield f"with {name} = null", set_to_null(name, body)


def set_to_null(name, body):
    def edit(fields):
        return fields | {name: None} if name in fields else fields

    return json.dumps(json.loads(body, object_hook=edit))
