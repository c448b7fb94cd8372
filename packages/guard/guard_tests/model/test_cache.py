"""Tests what an execution caches between polls, and how that is merged with the DynamoDB table.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

import pytest

from guard_tests.situations import build_record, services
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.poll import assess_deployment
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.deployment.stop_records import StopRequest
from quorumshift.domain.identity import Identity
from quorumshift.domain.rules import Phase, Rule
from quorumshift.domain.serialization import to_json
from quorumshift_guard.model.cache import Cache
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState

EMPTY = Cache(build_record(), Identity())
TASKS = {"s0": ("a",), "s1": ("b",)}
LISTED = EMPTY.after_listing(services("good0 | good0"), TASKS, 1000.0)


def test_the_tasks_of_a_service_are_kept_for_two_minutes_unless_its_counts_change():
    same, changed = services("good0 | good0"), services("good0 | good0 > new1")
    assert [LISTED.find_reusable_tasks(same, now) for now in (1119.0, 1120.0)] == [TASKS, {}]
    assert LISTED.find_reusable_tasks(changed, 1001.0) == {"s0": ("a",)}
    assert EMPTY.find_reusable_tasks(same, 1.0) == {}


@pytest.mark.parametrize(
    ("text", "now", "changed_at", "listed_at"),
    [
        pytest.param(
            "good0 | good0", 1100.0, 1000.0, 1000.0, id="nothing changed and the cache is fresh"
        ),
        pytest.param(
            "good0 | good0", 1200.0, 1000.0, 1200.0, id="nothing changed and the cache has expired"
        ),
        pytest.param("good0 | new1", 1100.0, 1100.0, 1000.0, id="one service changed"),
        pytest.param("new1 | new1", 1100.0, 1100.0, 1100.0, id="both services changed"),
    ],
)
def test_listing_that_reuses_cached_tasks_does_not_extend_the_cache_lifetime(
    text, now, changed_at, listed_at
):
    found = LISTED.after_listing(services(text), TASKS, now)
    assert (found.changed_at, found.listed_at) == (changed_at, listed_at)


def test_cached_record_is_used_if_the_table_is_unreadable_or_has_no_record():
    assert (
        EMPTY.merge_into(None)
        == EMPTY.merge_into(GuardState(serial=3))
        == GuardState.from_record(build_record())
    )


@pytest.mark.parametrize(
    ("ours", "stored", "unsaved", "wins"),
    [
        (RecordStatus.RUNNING, build_record(), True, True),
        (RecordStatus.RUNNING, build_record(), False, False),
        (RecordStatus.RUNNING, build_record(id="r-2"), True, False),
        (RecordStatus.RUNNING, build_record(status=RecordStatus.HELD), True, False),
        (RecordStatus.ROLLED_BACK, build_record(status=RecordStatus.ROLLING_BACK), True, True),
    ],
)
def test_unsaved_record_overrides_the_stored_record_unless_that_deployment_has_ended(
    ours, stored, unsaved, wins
):
    cache = Cache(build_record(status=ours, message="ours"), Identity())
    cache = replace(cache, unsaved=True) if unsaved else cache
    assert cache.merge_into(GuardState(stored, serial=3)) == GuardState(
        cache.record if wins else stored, serial=3
    )


def test_the_newest_cache_of_an_execution_is_that_of_its_last_state():
    def of(name):
        return {"cache": to_json(replace(EMPTY, record=build_record(message=name)))}

    data = {name: of(name) for name in ("deployment", "observation", "stop")}
    assert unpack_last_cache({**data, "rollback": {"poll": of("back")}}).record.message == "back"
    assert unpack_last_cache({**data, "stop": {}}).record.message == "observation"
    assert unpack_last_cache(data).record.message == "stop"
    assert unpack_last_cache({"deployment": of("first")}).record.message == "first"
    assert unpack_last_cache({}) is None


def test_initial_poll_state_starts_all_timers_at_its_creation_time():
    first = PollState.create_initial("r-1", 5.0, 60, Phase.BAKING)
    assert (first.at, first.waited, first.deadline, first.phase) == (5.0, 0, 60, Phase.BAKING)
    assert (first.history.began, first.history.steady_since, first.history.progress_at) == (5, 5, 5)
    assert (first.waits_for, first.health) == ("", "")
    assert PollState.without_execution(5.0) == PollState.create_initial("", 5.0, 0, Phase.ENDED)


@pytest.mark.parametrize(
    ("known", "asked", "error"),
    [
        (
            build_record(status=RecordStatus.SUPERSEDED, message="r-2"),
            False,
            "ReplacedByAnother: a later",
        ),
        (
            build_record(status=RecordStatus.ROLLING_BACK, ended_by=EndedBy.ENGINE),
            True,
            "StoppedByRequest",
        ),
        (
            build_record(status=RecordStatus.ROLLING_BACK, ended_by=EndedBy.ENGINE),
            False,
            "RolloutFailed",
        ),
        (build_record(status=RecordStatus.ROLLING_BACK, ended_by=EndedBy.ALARM), True, "AlarmRang"),
    ],
)
def test_ended_deployment_reports_the_error_that_matches_its_cause(known, asked, error):
    """``asked`` means that an operator requested a stop. Only blue/green advice may mention a
    target group."""
    checks = (StopRequest("kim", "").record,) * asked
    poll = replace(
        PollState.without_execution(5.0), deployment=known.to_deployment(), checks=checks
    )
    found = assess_deployment(poll, Policy())
    assert f"{found.error}: {found.cause}".startswith(error)
    assert found.advice.endswith(".")
    assert "target group" not in found.advice


def test_merging_an_unsaved_record_keeps_the_operators_pause_and_skips():
    asked = {"paused": "Kim", "skips": (Rule.BAKING,)}
    cache = Cache(build_record(message="ours"), Identity(), unsaved=True)
    assert cache.merge_into(GuardState(build_record(**asked))).record == build_record(
        message="ours", **asked
    )


def test_an_unsaved_record_does_not_bring_back_a_pause_that_has_ended():
    cache = Cache(build_record(paused="Kim"), Identity(), unsaved=True)
    assert cache.merge_into(GuardState(build_record())).record.paused == ""
    assert cache.merge_into(None).record.paused == "Kim"


@pytest.mark.parametrize(
    ("stored", "is_old", "lacks"), [("", False, ""), ("full", False, "ours"), ("", True, "ours")]
)
def test_an_unsaved_record_does_not_wait_again_for_a_skipped_snapshot(stored, is_old, lacks):
    """``lacks_snapshot`` is the reason why a snapshot is missing, and skipping the snapshot clears
    it."""
    cache = Cache(
        build_record(lacks_snapshot="ours", snapshot_is_old=is_old), Identity(), unsaved=True
    )
    assert (
        cache.merge_into(GuardState(build_record(lacks_snapshot=stored))).record.lacks_snapshot
        == lacks
    )
