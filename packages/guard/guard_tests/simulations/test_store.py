"""Tests the guard's store, on moto's DynamoDB and CloudWatch Logs.

``store()`` opens it. ``RUNNING`` and ``HELD`` are guard states with such a deployment of service
``s0``.

``save`` takes the state that was read, and the new one. ``serial`` counts the writes, and ``over``
is the serial that a write expects to replace.
"""

import json
import time
from dataclasses import is_dataclass, replace
from typing import get_args, get_type_hints

import pytest

from guard_tests.decisions.change.transition_player import play_events
from guard_tests.simulations.store_fixtures import store
from guard_tests.situations import version
from quorumshift.adapters.aws.table import NoTable
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.identity import Identity
from quorumshift.domain.maintenance.notices import NOTICES, Retirement
from quorumshift.domain.serialization import KeepsUnknownKeys, to_json
from quorumshift_guard.migration import import_notices
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.state import EarlierVersion, GuardState
from tests.adapters.aws.conftest import client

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


def log_hold(store):
    """Write what a guard without a table wrote for a held deployment, and return its identity."""
    logged = replace(HELD.record, versions={}, target_versions={})
    store().record_log.write(logged)
    store().stream(Identity, "identity").write(identity := Identity(cluster="c-1"))
    return identity


def log_notice(store):
    notice = Retirement(time.time(), time.time() + 86_400, ("s0",))
    store().stream(Retirement, NOTICES).write(notice)
    return notice


def test_a_missing_table_is_an_error_even_if_the_log_has_records(store):
    log_hold(store)
    with pytest.raises(NoTable):
        store().load_or_rebuild()


def test_migration_from_the_log_keeps_the_hold_cluster_identity_and_retirements(store):
    identity, notice = log_hold(store), log_notice(store)
    store.create_table()
    record = store().load_or_rebuild().record
    assert (record.status, record.primaries_when_held) == (
        RecordStatus.HELD,
        HELD.record.primaries_when_held,
    )
    assert record.get_good_version("s0").revision == "arn/app:1"  # the revision from before `HELD`
    assert (store().identity.read(), store().notices.read()) == (identity, notice)


def test_a_new_stack_takes_nothing_from_the_log_of_an_earlier_guard(store):
    log_hold(store)
    store.create_table()
    store().initialize_state()
    assert (store().load_or_rebuild(), store().identity.read()) == (GuardState(serial=1), None)
    store().save(store().load(), RUNNING)
    store().initialize_state()
    assert store().load().record == RUNNING.record


def test_a_notice_that_an_old_function_logged_after_the_import_is_copied_once(store):
    store.create_table()
    store().load_or_rebuild()
    notice = log_notice(store)
    for _ in range(2):
        import_notices(store())
    assert [*store().notices.newest_first()] == [notice]


def test_a_deleted_state_is_rebuilt_from_todays_log_records(client, store):
    store.create_table()
    store().save(GuardState(), HELD)
    client("dynamodb").delete_item(TableName=store.name, Key={"id": {"S": "state"}})
    assert store().load().record is None
    assert store().load_or_rebuild().record == HELD.record


def test_an_approval_from_before_the_table_existed_is_read_from_the_log(store):
    approval = HookResult("Approval", True, "approved")
    store().evidence.log.write("r-1", approval)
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


def test_service_settings_that_only_the_setups_item_has_are_moved_into_the_state(store):
    def drop_settings(value):
        return {key: value[key] for key in value.keys() - {"setup", "setups"}}

    store.create_table()
    older = version("older0")
    state = replace(RUNNING, earlier=(EarlierVersion({"s0": older}),), setups={"f": "{}"})
    versions = (older, *state.good.values(), *state.record.target_versions.values())
    backup = {
        "fingerprints": {one.deployment: one.setup_fingerprint for one in versions},
        "setups": state.setups,
    }
    table = store().table
    stored = json.loads(json.dumps(to_json(state)), object_hook=drop_settings)
    table.put("state", json.dumps(stored), over=0)
    table.put("setups", json.dumps(backup), over=0)
    read = store().load()
    assert read == replace(state, serial=1)

    paused = replace(read, record=replace(read.record, paused="kim"))
    store().save(read, paused)
    assert json.loads(table.get("state").text) == to_json(paused)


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
