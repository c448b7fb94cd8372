"""Tests the warnings about edits that delete or silence something."""

import pytest

from quorumshift.cli.stored_configuration import find_changed_keys, format_changed_keys
from quorumshift.config import edit_warnings, load
from tests.synthesized import ETCD, ROLLING

CHECK = {"name": "smoke", "function": "smoke"}
GITHUB = {"github.environment": "prod"}
EDITS = [
    ("raft.snapshot_days", 90, 1, "deletes the snapshots that are older than 1 day", {}),
    ("raft.snapshot_days", 90, 0, "no more snapshots", {}),
    ("raft.snapshot_daily", True, False, "even the latest", {"raft.snapshot_days": 7}),
    ("notifications.email", "pager@example.com", "", "pager@example.com gets no more", {}),
    ("notifications.slack_secret", "slack", "", "old webhook", {}),
    ("notifications.alarms", True, False, "no longer notify", {}),
    ("alarms.own", ["errors", "lag"], ["lag"], "errors can no longer stop", {}),
    ("checks", [CHECK], [], "no longer run smoke", {}),
    ("deployment.approve", ["before-traffic"], [], "approval at before-traffic", {}),
    ("deployment.freeze", ["2026-12-24"], [], "during 2026-12-24", {}),
    ("deployment.irreversible", True, False, "old version on new data", {}),
    ("schedule.enabled", True, False, "deletes the schedule", {}),
    ("scaling.enabled", True, False, "deletes the auto scaling", {}),
    ("build.repository", "https://github.com/owner/name", "", "its logs", {}),
    ("environment.nat_gateways", 3, 1, "public address", {}),
]
GUARD_EDITS = [
    ("cluster.services", ["a", "b", "c", "d"], ["a", "b", "c"], "no longer protects d"),
    ("deployment.observe_only", False, True, "stops protecting"),
    ("deployment.replace_due_nodes", True, False, "AWS may stop voters"),
    ("deployment.roll_back_others", True, False, "only held"),
]


def find_warning(file, key, old, new, other_keys):
    before, after = (load(file, other_keys | {key: value}) for value in (old, new))
    return find_changed_keys(before, after)[key].get("warning", "")


@pytest.mark.parametrize(("key", "old", "new", "warning", "other_keys"), EDITS)
def test_an_edit_has_a_warning_but_its_reverse_has_none(key, old, new, warning, other_keys):
    assert warning in find_warning(ETCD, key, old, new, other_keys)
    assert find_warning(ETCD, key, new, old, other_keys) == ""


@pytest.mark.parametrize(("key", "old", "new", "warning"), GUARD_EDITS)
def test_a_guards_edit_has_a_warning_but_its_reverse_has_none(key, old, new, warning):
    assert warning in edit_warnings.warn_of_edit(key, old, new)
    assert edit_warnings.warn_of_edit(key, new, old) == ""


@pytest.mark.parametrize(
    ("key", "old", "new", "warning"),
    [
        ("notifications.topic", "", "team", "deletes the guard's own topic"),
        ("notifications.topic", "team", "", "subscribers of team"),
        ("notifications.email", "a@example.com", "b@example.com", "b@example.com gets none until"),
        ("github.repository", "owner/old", "owner/new", "can no longer deploy"),
    ],
)
@pytest.mark.guard
def test_replacing_a_recipient_or_a_repository_has_a_warning(key, old, new, warning):
    assert warning in find_warning(ROLLING, key, old, new, GITHUB if "github" in key else {})


def test_the_preview_does_not_call_an_edit_with_a_warning_safe():
    keys = find_changed_keys(
        load(ETCD, {"raft.snapshot_days": 90}),
        load(ETCD, {"raft.snapshot_days": 1, "alarms.failed_percent": 7}),
    )
    lines = list(format_changed_keys({key: keys[key] | {"effect": "safe"} for key in keys}))
    assert lines[:2] == [
        "  raft.snapshot_days: 90 → 1",
        "    WARNING: permanently deletes the snapshots that are older than 1 day",
    ]
    assert lines[2].endswith(" (safe)")
