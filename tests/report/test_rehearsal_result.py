"""Tests the text summary and the JSON output of a rehearsal's result.

Players are simulated game clients with long-lived connections.
"""

import json
from dataclasses import replace

from quorumshift_rehearsal.players import PlayersResult, Presence
from quorumshift_rehearsal.result import (
    Duration,
    Hook,
    Leader,
    Outcome,
    PlayersFound,
    Quorum,
    Requests,
    Result,
    Writes,
)
from quorumshift_rehearsal.views.outcome import as_json, as_text

RESULT = Result(
    outcome=Outcome.ROLLED_BACK,
    cause="an alarm went into ALARM state: " + "it was over the threshold " * 9,
    version_served="1",
    fault="slow-green",
    nodes=3,
    requests=Requests(3258, 0, 3.5, 1513.6),  # total, failed, p50 and p99
    writes=Writes(1630, 0, 1532.9, failed=0, unreadable=0),  # acknowledged, lost, longest stall
    quorum=Quorum(0.0, lost_at_end=False),
    leader=Leader(1, 0.25, 0.5),  # changes, longest gap, total seconds without a leader
    hooks=(Hook("AfterAllowTestTraffic", "proceed", "10 requests were answered " * 6),),
    states=("Receive", "ValidateRequest", "RolledBack"),
    api_calls=402,
    duration=Duration(24.9),
    logs="/tmp/somewhere",
    initiator="schedule",
)


PLAYERS = PlayersResult(
    began=1.7e9,
    count=300,
    connected=299,
    versions={"2": 299},
    told=280,  # graceful reconnects
    broken=12,  # reconnects after a dropped connection
    left=431,
    longest_gap_seconds=0.25,
    long_gaps=0,
    longest_entry_seconds=0.2,
    sent=5432,
    resent=9,
    acknowledged=5430,
    nacked=1,
    unanswered=1,
    lost=0,
    unreadable=0,
    errors=(),
    timeline=(Presence(0, {"1": 300}), Presence(1, {"1": 280, "2": 21})),
)


def test_summary_fits_80_columns_and_includes_the_main_results() -> None:
    page = as_text(RESULT)
    assert max(len(line) for line in page.splitlines()) <= 80
    for said in ("Rolled back", "slow-green", "3,258 sent, 0 failed", "1 change;", "0.25 s"):
        assert said in page
    assert "hooks     1 passed" in page
    assert "initiator schedule" in page


def test_summary_ends_with_the_outcome_and_shows_states_and_hook_reasons_only_in_debug() -> None:
    plain, whole = as_text(RESULT), as_text(RESULT, debug=True)
    for detail in ("Receive → ValidateRequest", "10 requests were answered"):
        assert detail not in plain
        assert detail in whole
    assert whole.endswith(plain)
    assert plain.endswith("\noutcome   Rolled back")
    lossy = replace(RESULT, outcome=Outcome.DEPLOYED, losses=("stale reads: 2",))
    assert as_text(lossy).endswith("stale reads: 2\noutcome   Deployed, with LOSSES")


def test_summary_drops_minor_rows_to_fit_a_long_cause_in_24_lines() -> None:
    crowded = replace(RESULT, players=PlayersFound.of(PLAYERS), cause="it went wrong " * 60)
    page = as_text(crowded)
    assert len(page.splitlines()) < 24 < len(as_text(crowded, debug=True).splitlines())
    assert " ".join(page.split()).count("it went wrong") == 60


def test_high_cpu_usage_is_reported_only_for_a_rollback_without_an_injected_fault() -> None:
    busy = replace(RESULT, fault=None, busy_percent=97)  # 80% or more counts as high
    assert "machine   CPU usage was 97%" in as_text(busy)
    # The advice is a quarter of the request rate, and 30 players if there are any.
    assert "--rate 10" in " ".join(as_text(replace(busy, rate=40)).split())
    assert "--players" not in as_text(busy)
    assert "--players 30" in as_text(replace(busy, players=PlayersFound.of(PLAYERS)))
    for other in ({"fault": "slow-green"}, {"busy_percent": 40}, {"outcome": Outcome.DEPLOYED}):
        assert "machine" not in as_text(replace(busy, **other))


def test_result_json_keys_are_stable() -> None:
    document = json.loads(as_json(RESULT))
    assert document["outcome"] == "RolledBack"
    requests = {"total": 3258, "failed": 0, "p50Ms": 3.5, "p99Ms": 1513.6}
    assert document["requests"] == requests | {"sent": [], "errors": []}
    assert document["writes"]["acknowledged"] == 1630
    assert document["writes"]["failed"] == document["writes"]["unreadable"] == 0
    assert document["quorum"] == {"lostSeconds": 0.0, "lostAtEnd": False, "measured": True}
    leader = {"changes": 1, "longestGapSeconds": 0.25, "lostSeconds": 0.5, "measured": True}
    assert document["leader"] == leader
    assert document["hooks"][0]["verdict"] == "proceed"
    assert document["versionServed"] == "1"
    assert document["apiCalls"] == 402
    assert document["initiator"] == "schedule"
    assert document["duration"] == {"seconds": 24.9}


def test_unmeasured_statistics_are_labelled_not_measured() -> None:
    unseen = {
        name: replace(getattr(RESULT, name), measured=False)
        for name in ("writes", "quorum", "leader")
    }
    lines = as_text(replace(RESULT, **unseen)).splitlines()
    assert [line.split()[0] for line in lines if "  not measured (" in line] == list(unseen)


def test_player_statistics_are_omitted_without_players() -> None:
    assert "players" not in as_text(RESULT)
    assert json.loads(as_json(RESULT))["players"] is None


def test_player_statistics_appear_in_the_summary_and_json() -> None:
    result = replace(RESULT, players=PlayersFound.of(PLAYERS))
    page = as_text(result)
    assert max(len(line) for line in page.splitlines()) <= 80
    said = " ".join(page.split())
    for part in (
        "players 299 connected; 280 reconnected gracefully, 12 after a dropped",
        "longest gap 0.25 s; 5,430 commands acknowledged, 1 rejected, 1 unanswered, 0 lost",
    ):
        assert part in said
    assert json.loads(as_json(result))["players"] == {
        "connected": 299,
        "reconnects": 292,  # 280 + 12
        "broken": 12,
        "longestGapSeconds": 0.25,
        "longGaps": 0,
        "commandsAcknowledged": 5430,
        "commandsRefused": 1,
        "commandsUnanswered": 1,
        "commandsLost": 0,
        "commandsUnreadable": 0,
        "timeline": [
            {"at": 0, "versions": {"1": 300}},
            {"at": 1, "versions": {"1": 280, "2": 21}},
        ],
    }


def test_lost_count_is_unknown_if_player_commands_could_not_be_read_back() -> None:
    found = replace(PlayersFound.of(PLAYERS), commands_unreadable=7)
    assert "unknown lost" in " ".join(as_text(replace(RESULT, players=found)).split())
