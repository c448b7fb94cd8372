"""The guard's store, on moto's DynamoDB and CloudWatch Logs."""

import json
import time
from dataclasses import is_dataclass, replace
from typing import get_args, get_type_hints

import pytest

from quorumshift.adapters.aws.table import DynamoTable, NoTable
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.maintenance.notices import NOTICES, Retirement
from quorumshift.domain.serialization import KeepsUnknownKeys, to_json
from quorumshift.guard.aws.older_store import with_log_fallback
from quorumshift.guard.aws.store import Store
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.state import EarlierVersion, GuardState
from tests.adapters.aws.api import Api, refusal
from tests.adapters.aws.conftest import client
from tests.engines.rolling.store_fixtures import store
from tests.guard.situations import version
from tests.guard.transition_player import play

__all__ = ["client", "store"]


RUNNING = play().state
HELD = play("stick mixed").state


def test_of_two_writers_of_the_same_state_one_wins(store):
    store.create_table()
    assert store().save(GuardState(), RUNNING)
    assert not store().save(GuardState(), HELD)
    read = store().load()
    assert store().save(read, HELD)
    assert not store().save(read, replace(RUNNING, good={}))
    assert store().load() == replace(HELD, serial=2)


def test_a_record_that_a_later_one_follows_is_kept(store):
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


def test_the_migration_keeps_the_hold_the_identity_and_the_notices(store):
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
    assert record.get_good_version("s0").revision == "arn/app:1"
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


def test_what_an_old_function_writes_during_the_update_is_taken_in(store):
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


def with_newer_keys(stored):
    """Add a key to the state, to its record, and to values deep in them."""
    record, good = stored["record"], stored["good"]["s0"]
    for one in (stored, record, record["mark"], record["targets"]["s0"], good, good["images"][0]):
        one["ofTomorrow"] = [1]
    return stored


def test_a_writer_keeps_the_keys_of_a_newer_release(store):
    store.create_table()
    table = store().table
    table.put("state", json.dumps(with_newer_keys(to_json(RUNNING))), over=0)
    read = store().load()
    assert store().save(read, replace(read, record=replace(read.record, paused="kim")))
    paused = replace(RUNNING, record=replace(RUNNING.record, paused="kim"), serial=1)
    assert json.loads(table.get("state").text) == with_newer_keys(to_json(paused))

    read = store().load()
    store().save(read, replace(read, record=replace(RUNNING.record, id="r-later")))
    assert "ofTomorrow" not in json.loads(table.get("state").text)["record"]
    assert "ofTomorrow" in json.loads(table.get(f"record/{read.record.id}").text)


def test_service_settings_survive_a_writer_that_drops_them(store):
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


def test_every_type_in_the_state_keeps_them():
    def types_in(hint):
        inner = get_type_hints(hint).values() if is_dataclass(hint) else get_args(hint)
        return [hint, *(found for one in inner for found in types_in(one))]

    stored = set(filter(is_dataclass, types_in(GuardState)))
    assert DeploymentRecord in stored
    assert [one for one in stored if not issubclass(one, KeepsUnknownKeys)] == []


def test_a_journal_keeps_them_in_the_values_that_stay(store):
    store.create_table()
    newer = to_json(HookResult("Approval", True, "approved")) | {"ofTomorrow": 1}
    store().table.put("evidence/r-1", json.dumps([newer]), over=0)
    store().evidence.write("r-1", HookResult("Stop", False, "stopped"))
    assert json.loads(store().table.get("evidence/r-1").text)[1] == newer


@pytest.mark.parametrize("is_old", [True, False])
def test_a_denied_command_uses_the_log_only_if_the_guard_says_that_it_is_old(is_old):
    table = DynamoTable(Api("dynamodb", get_item=refusal("AccessDeniedException")), "guard")
    found = with_log_fallback(Store(table, None, "guard", SystemClock()), lambda: is_old)
    assert found.has_table is not is_old
