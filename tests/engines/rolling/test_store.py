"""Tests the guard's store, on moto's DynamoDB and CloudWatch Logs.

``store()`` opens it as a Lambda function does, and ``store(command=True)`` as the CLI does. Until
the table exists, the CLI's store uses the log, so it also stands in for an older guard. ``RUNNING``
and ``HELD`` are guard states with such a deployment of service ``s0``.

``save`` takes the state that was read, and the new one. ``serial`` counts the writes, and ``over``
is the serial that a write expects to replace.
"""

import json
import time
from dataclasses import is_dataclass, replace
from typing import get_args, get_type_hints

import pytest

from quorumshift.adapters.aws.table import DynamoTable, NoTable
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.identity import Identity
from quorumshift.domain.maintenance.notices import NOTICES, Retirement
from quorumshift.domain.serialization import KeepsUnknownKeys, to_json
from quorumshift.guard.aws.older_store import with_log_fallback
from quorumshift.guard.aws.store import Store
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.state import EarlierVersion, GuardState
from tests.adapters.aws.api import Api, make_client_error
from tests.adapters.aws.conftest import client
from tests.engines.rolling.store_fixtures import store
from tests.guard.decisions.change.transition_player import play_events
from tests.guard.situations import version

__all__ = ["client", "store"]


RUNNING = play_events().state
HELD = play_events("stick mixed").state


def test_save_is_rejected_if_the_state_changed_since_it_was_read(store):
    store.create_table()
    assert store().save(GuardState(), RUNNING)
    assert not store().save(GuardState(), HELD)
    read = store().load()
    assert store().save(read, HELD)
    assert not store().save(read, replace(RUNNING, good={}))
    assert store().load() == replace(HELD, serial=2)


def test_earlier_deployment_record_is_kept_as_superseded(store):
    store.create_table()
    later = replace(RUNNING.record, id="r-later", after=RUNNING.record.id)
    store().save(GuardState(), RUNNING)
    store().save(store().load(), replace(RUNNING, record=later))
    found = [(one.id, one.status) for one in store().records(store().load())]
    assert found == [
        ("r-later", RecordStatus.RUNNING),
        (RUNNING.record.id, RecordStatus.SUPERSEDED),
    ]


def test_without_a_table_a_function_fails_and_a_command_uses_the_log(store):
    with pytest.raises(NoTable):
        store().load()
    assert store(command=True).save(GuardState(), HELD)
    assert store(command=True).load().record.status is RecordStatus.HELD


def test_migration_from_the_log_keeps_the_hold_cluster_identity_and_retirements(store):
    old, identity = store(command=True), Identity(cluster="c-1")
    notice = Retirement(time.time(), time.time() + 86_400, ("s0",))
    old.save(GuardState(), HELD)
    old.identity.write(identity)
    old.stream(Retirement, NOTICES).write(notice)
    store.create_table()
    record = store().load(migrates=True).record
    assert (record.status, record.primaries_when_held) == (
        RecordStatus.HELD,
        HELD.record.primaries_when_held,
    )
    assert record.get_good_version("s0").revision == "arn/app:1"  # the revision from before `HELD`
    assert (store().identity.read(), store().notices.read()) == (identity, notice)


def test_a_new_stack_takes_nothing_from_the_log_of_an_earlier_guard(store):
    old = store(command=True)
    old.save(GuardState(), HELD)
    old.identity.write(Identity(cluster="c-1"))
    store.create_table()
    store().initialize_state()
    assert (store().load(migrates=True), store().identity.read()) == (GuardState(serial=1), None)
    store().save(store().load(), RUNNING)
    store().initialize_state()
    assert store().load().record == RUNNING.record


def test_record_logged_by_an_old_lambda_function_during_the_upgrade_is_migrated(store):
    old = store(command=True)
    old.save(GuardState(), RUNNING)
    store.create_table()
    store().load(migrates=True)
    old.stream(DeploymentRecord, "deployments").write(legacy_records.as_logged(HELD.record))
    assert store().load(migrates=True).record.status is RecordStatus.HELD


def test_an_old_commands_approval_is_read_from_the_log(store):
    old, approval = store(command=True), HookResult("Approval", True, "approved")
    old.evidence.write("r-1", approval)
    store.create_table()
    assert store().evidence.read("r-1") == (approval,)


def add_unknown_keys(stored):
    """Add a key from a future release to the state, its record and some nested values."""
    record, good = stored["record"], stored["good"]["s0"]
    for mapping in (
        stored,
        record,
        record["mark"],
        record["targets"]["s0"],
        good,
        good["images"][0],
    ):
        mapping["ofTomorrow"] = [1]
    return stored


def test_a_writer_keeps_the_keys_of_a_newer_release(store):
    store.create_table()
    table = store().table
    table.put("state", json.dumps(add_unknown_keys(to_json(RUNNING))), over=0)
    read = store().load()
    assert store().save(read, replace(read, record=replace(read.record, paused="kim")))
    paused = replace(RUNNING, record=replace(RUNNING.record, paused="kim"), serial=1)
    assert json.loads(table.get("state").text) == add_unknown_keys(to_json(paused))

    read = store().load()
    store().save(read, replace(read, record=replace(RUNNING.record, id="r-later")))
    assert "ofTomorrow" not in json.loads(table.get("state").text)["record"]
    assert "ofTomorrow" in json.loads(table.get(f"record/{read.record.id}").text)


def test_service_settings_survive_a_writer_that_drops_them(store):
    # `setup` and `setups` hold the service settings.
    def drop(value):
        return {key: value[key] for key in value.keys() - {"setup", "setups"}}

    store.create_table()
    state = replace(
        RUNNING, earlier=(EarlierVersion({"s0": version("older0")}),), setups={"f": "{}"}
    )
    store().save(GuardState(), state)
    table = store().table
    table.put("state", json.dumps(json.loads(table.get("state").text, object_hook=drop)), over=1)
    assert store().load() == replace(state, serial=2)


def test_every_dataclass_in_the_state_preserves_unknown_keys():
    def types_in(hint):
        inner = get_type_hints(hint).values() if is_dataclass(hint) else get_args(hint)
        return [hint, *(found for one in inner for found in types_in(one))]

    stored = set(filter(is_dataclass, types_in(GuardState)))
    assert DeploymentRecord in stored
    assert [one for one in stored if not issubclass(one, KeepsUnknownKeys)] == []


def test_appending_evidence_preserves_unknown_keys_in_existing_entries(store):
    store.create_table()
    newer = to_json(HookResult("Approval", True, "approved")) | {"ofTomorrow": 1}
    store().table.put("evidence/r-1", json.dumps([newer]), over=0)
    store().evidence.write("r-1", HookResult("Stop", False, "stopped"))
    assert json.loads(store().table.get("evidence/r-1").text)[1] == newer  # newest first


@pytest.mark.parametrize("is_old", [True, False])
def test_cli_without_table_access_falls_back_to_the_log_only_for_an_old_guard(is_old):
    table = DynamoTable(
        Api("dynamodb", get_item=make_client_error("AccessDeniedException")), "guard"
    )
    found = with_log_fallback(Store(table, None, "guard", SystemClock()), lambda: is_old)
    assert found.has_table is not is_old
