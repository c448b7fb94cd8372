"""Tests which streams a restore loads. In the snapshot, each has the messages 1 to 50."""

import pytest

from quorumshift_guard.servers.nats.jetstream import sort_origins_first
from quorumshift_guard.servers.nats.restore_plan import Action, has_newer_message, plan_restore

BEFORE, AFTER = "2027-01-15T08:00:00.123456789Z", "2027-01-15T09:00:00Z"


def make_stream(last=50, *, first=1, since=BEFORE, until=BEFORE, updates=0, **config):
    state = {"first_seq": first, "last_seq": last, "messages": max(0, last - first + 1)}
    times = {"first_ts": since, "last_ts": until}
    return {"config": config, "state": state | times, "updates": updates}


@pytest.mark.parametrize(
    ("live", "action"),
    [
        pytest.param(make_stream(0, first=0), Action.LOAD, id="recreated"),
        pytest.param(make_stream(20), Action.LOAD, id="partly restored"),
        pytest.param(make_stream(20, until=AFTER), Action.REFUSE, id="partly, then written to"),
        pytest.param(make_stream(), Action.KEEP, id="restored"),
        pytest.param(make_stream(70, until=AFTER), Action.KEEP, id="restored, then written to"),
        pytest.param(make_stream(70, since=AFTER, until=AFTER), Action.REFUSE, id="refilled"),
        pytest.param(make_stream(50, first=51), Action.REFUSE, id="purged"),
        pytest.param({}, Action.OFFLINE, id="offline"),
    ],
)
def test_only_a_stream_without_other_messages_is_replaced_unasked(live, action):
    assert plan_restore({"orders": make_stream()}, {"orders": live}, ()) == {"orders": action}


def test_only_a_message_from_after_the_snapshot_is_newer():
    copies = (make_stream(0, until=AFTER), make_stream(), make_stream(20, until=AFTER))
    saved = make_stream()["state"]
    assert [has_newer_message(one["state"], saved) for one in copies] == [False, False, True]


def test_a_stream_that_lacks_the_updates_does_not_count_as_restored():
    plan = plan_restore({"keys": make_stream(updates=2)}, {"keys": make_stream(51)}, ())
    assert plan == {"keys": Action.REFUSE}


def test_a_mirror_waits_for_its_origin_and_may_not_stay_ahead_of_it():
    saved = {"copy": make_stream(mirror={"name": "orders"}), "orders": make_stream()}
    refilled = {"orders": make_stream(5, since=AFTER, until=AFTER)}
    assert plan_restore(saved, refilled, ())["copy"] is Action.POSTPONE
    assert [*plan_restore(saved, refilled, ["orders"]).items()] == [
        ("orders", Action.OVERWRITE),
        ("copy", Action.LOAD),
    ]
    assert plan_restore(saved, {"copy": make_stream(70)}, ())["copy"] is Action.REFUSE


def test_streams_that_source_each_other_are_all_listed():
    east, west = (make_stream(sources=[{"name": name}]) for name in ("west", "east"))
    assert sorted(sort_origins_first({"east": east, "west": west})) == ["east", "west"]
