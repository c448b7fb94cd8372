"""Tests that the current code keeps each supported release's interface, and can read the data of
every release.

record.py explains what's recorded for a release. ``FORMAT_1`` is a recording of 0.1.0 with the
first configuration format.

``faults`` is ``build@0``, which builds and deploys a commit, or ``alarm@80+600``, in which an alarm
causes a rollback. ``record.RUNS`` has their expected outcomes.
"""

import io
import json
import re
import tomllib
from collections.abc import Mapping
from dataclasses import is_dataclass, replace
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from guard_tests.decisions.change.sample_states import flatten_json
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.config import load
from quorumshift.domain.cluster.health import list_limited_nodes
from quorumshift.domain.deployment.metadata import DeploymentMetadata, parse_metadata
from quorumshift.domain.deployment.ownership import Owner
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.handover.lock_record import LockRecord, parse_lock_record
from quorumshift.domain.releases import OLDEST_SUPPORTED, UNREPORTED, VERSION, StackRelease
from quorumshift.domain.request.request import KEYS
from quorumshift.domain.serialization import from_partial_json, stored_fields, to_json
from quorumshift.names import Names
from quorumshift.ports.system import Item
from quorumshift_guard.aws.store import Store
from quorumshift_guard.model.journals import Journal
from tests.crash import functions, machines
from tests.crash.faults import read
from tests.crash.world import FIRST, World
from tests.releases import record
from tests.releases.record import ROOT
from tests.releases.recordings import (
    RECORDS,
    SUPPORTED,
    load_recorded_data,
    load_recorded_interface,
)

pytestmark = pytest.mark.extended
FORMAT_1 = "0.1.0-format-1"
KNOWN_REMOVALS = {"0.10.0": {"fate", "firstContract", "hand-over-killed"}}
"""The names that were removed on purpose. Each has an upgrade step in the changelog."""
RUN_NAMES = {"build@0": "a commit is built", "alarm@80+600": "an alarm causes a rollback"}
EACH_RUN = pytest.mark.parametrize(
    ("release", "faults"),
    [
        pytest.param(release, faults, id=f"{release}-{RUN_NAMES[faults]}")
        for release in SUPPORTED
        for faults in record.RUNS
    ],
)


def test_the_three_distributions_have_the_version_that_the_stacks_report():
    files = (ROOT / "pyproject.toml", *ROOT.glob("packages/*/pyproject.toml"))
    assert [tomllib.loads(one.read_text())["project"]["version"] for one in files] == [VERSION] * 3


@pytest.mark.parametrize("release", SUPPORTED)
def test_nothing_is_removed_from_the_public_interface_of_an_earlier_release(release):
    was, now = load_recorded_interface(release), record.describe_interface()
    del was["outputs"]  # tests/infra/test_upgrades.py
    gone = {f"{subject} {word}" for subject, words in was.items() for word in words - now[subject]}
    known = KNOWN_REMOVALS.get(release, set())
    assert [text for text in gone if known.isdisjoint(re.findall(r"[\w-]+", text))] == []


@pytest.mark.parametrize(
    "file",
    sorted(file for folder in RECORDS.values() for file in folder.glob("*.toml")),
    ids=lambda file: f"{file.parent.name}/{file.name}",
)
def test_configurations_from_earlier_releases_load_with_every_value(file):
    configuration, tables = load(file), tomllib.loads(file.read_text())
    tables.pop("format", None)
    tables.pop("extends", None)
    tables.get("database", {}).pop("ca_file", None)  # it becomes absolute
    raft = tables.get("raft", {})
    for key, value in raft.pop(raft.get("dialect"), {}).items():
        lines = "\n".join(value) if isinstance(value, list) else value
        assert getattr(configuration.raft.options, key) == lines
    for check, values in zip(configuration.checks, tables.pop("checks", ()), strict=True):
        assert {key: to_json(getattr(check, key)) for key in values} == values
    for table, values in tables.items():
        loaded = getattr(configuration, "given_names" if table == "names" else table)
        for key, value in values.items():
            assert getattr(loaded, key) == (tuple(value) if isinstance(value, list) else value)


@pytest.mark.parametrize(
    ("reader", "text", "means"),
    [
        (
            parse_metadata,
            "why [quorumshift 0123456789ab r7]",
            DeploymentMetadata("0123456789ab", 7),
        ),
        (
            parse_metadata,
            "[quorumshift 0123456789ab r7 over r6 one-way handover-approval]",
            DeploymentMetadata(
                "0123456789ab", 7, 6, irreversible=True, approve=("before-handover",)
            ),
        ),
        (parse_lock_record, "until:1790000000 before:-", LockRecord(1790000000.0)),
    ],
)
def test_stored_deployment_metadata_and_lock_tags_are_still_parsed(reader, text, means):
    """``DeploymentMetadata`` takes the execution's identifier, the revision and the previous
    revision. ``LockRecord`` takes the lock's expiry time."""
    assert reader(text) == means


def read_stored_item(key, value):
    """Parse a recorded DynamoDB item with the current code."""
    table = SimpleNamespace(get=lambda name: Item(json.dumps(value) if name == key else "", 1))
    store = Store(table, None, "guard", None)
    match key.split("/"):
        case ["state"]:
            return replace(store.load(), serial=value["serial"])
        case ["record", deployment]:
            return store.archived(deployment)
        case ["owner"]:
            return from_partial_json(Owner, value)
        case ["evidence", _]:
            journal = store.journal(HookResult, key)
        case ["notices"]:
            journal = store.notices
        case _:
            journal = store.named(Journal(key))
    return tuple(journal.newest_first())


@pytest.mark.parametrize(
    "release", [one for one in sorted(RECORDS) if "table" in load_recorded_data(one)]
)
def test_dynamodb_items_from_earlier_releases_are_read_without_losing_fields(release):
    for key, value in load_recorded_data(release)["table"]:
        if key == "setups":
            continue  # a copy of a part of the state: see the guard's test_store.py
        if key == "state":
            value.pop("migration", None)  # no longer used
        parsed = read_stored_item(key, value)
        assert flatten_json(to_json(parsed)).items() >= flatten_json(value).items(), key
        assert list(find_unknown_keys(parsed)) == [], key


def find_unknown_keys(value):
    """Yield the keys that the parser didn't recognize. The store writes these back, so a round-trip
    comparison alone would miss a renamed field."""
    yield from getattr(value, "unknown_keys", ())
    if is_dataclass(value):
        value = [getattr(value, field.name) for field in stored_fields(value)]
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple):
        for part in value:
            yield from find_unknown_keys(part)


def parse_observe_response(response):
    """Parse a response from the ``Observe`` Lambda function, as the CLI does."""
    payload = io.BytesIO(json.dumps(response).encode())
    lambdas = SimpleNamespace(invoke=lambda **_: {"Payload": payload})
    return ObserveFunction(lambdas, None, Names("sample")).observe(None)


@pytest.mark.parametrize("release", sorted(RECORDS))
def test_each_releases_version_is_read_from_its_observe_response(release):
    reported = parse_observe_response(load_recorded_data(release)["observe"]).release
    assert (reported.version if reported else UNREPORTED) == release.partition("-")[0]


def test_current_stacks_report_their_version_their_request_keys_and_the_oldest_cli():
    reported = parse_observe_response(record.capture_execution_data()["observe"]).release
    assert reported == StackRelease(VERSION, KEYS, OLDEST_SUPPORTED)


def test_legacy_joins_only_flag_is_read_as_a_limited_node():
    """A limited node can admit and promote members, but can't make other membership changes."""
    answer = load_recorded_data(FORMAT_1)["observe"]
    nodes = answer["cluster"]["nodes"]
    marked = tuple(one["address"] for one in nodes if (one["report"] or {}).get("joinsOnly"))
    assert list_limited_nodes(parse_observe_response(answer).cluster) == marked != ()


@EACH_RUN
def test_older_state_machines_reach_the_expected_outcome_with_current_functions(
    release, faults, monkeypatch
):
    """An execution keeps its definition when the stack is updated."""
    monkeypatch.setattr(machines, "definition", load_recorded_data(release)["machines"].get)
    ran = World(read(faults), strict=True).run()
    # `ends` has each execution's final state, and `wrong` lists the violated invariants.
    assert (ran.ends[f"deploy/{FIRST}"], ran.wrong) == (record.RUNS[faults], ())


@EACH_RUN
def test_current_functions_accept_events_recorded_by_earlier_releases(release, faults, monkeypatch):
    """The same deployment is simulated again, and each Lambda function receives its recorded events
    just before its first real invocation."""
    events, real, misread = load_recorded_data(release)["events"][faults], functions.handler, []

    def handler(state):
        def with_recorded_events(event, context):
            for old in events.pop(state, ()):
                try:
                    real(state)(old, context)
                except QuorumshiftError, ClientError:
                    pass  # the event was parsed, but the simulation differs from the recording
                except Exception as error:  # noqa: BLE001 # the simulation would hide it
                    misread.append(f"{state}: {error!r}")
            return real(state)(event, context)

        return with_recorded_events

    monkeypatch.setattr(functions, "handler", handler)
    World(read(faults), strict=True).run()
    assert (misread, list(events)) == ([], [])
