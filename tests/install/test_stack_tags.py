"""Tests which tags ``install`` gives a stack that someone else may have tagged."""

import pytest

from quorumshift.install.service_stacks import InstalledStack
from quorumshift.install.stack_tags import list_outside_changes, merge_tags, read_configured_tags

OLD = {"service": "orders", "team": "shop"}


@pytest.mark.parametrize(
    ("current", "new", "expected"),
    [
        pytest.param(OLD | {"cost": "1"}, OLD, OLD | {"cost": "1"}, id="added outside"),
        pytest.param(OLD | {"team": "x"}, OLD, OLD | {"team": "x"}, id="edited outside"),
        pytest.param({"team": "shop"}, OLD, {"team": "shop"}, id="removed outside"),
        pytest.param(
            OLD | {"cost": "1"},
            {"service": "orders"},
            {"service": "orders", "cost": "1"},
            id="removed from the configuration",
        ),
        pytest.param(
            {"team": "x", "cost": "1"},
            OLD | {"cost": "2"},
            OLD | {"cost": "2"},
            id="an edit of the configuration restores all of its tags",
        ),
        pytest.param(
            OLD | {"cost": "1"},
            OLD | {"Cost": "2"},
            OLD | {"Cost": "2"},
            id="IAM rejects keys that differ only in case",
        ),
    ],
)
def test_tags_change_only_if_the_configuration_changes_them(current, new, expected):
    assert merge_tags(current, OLD, new) == expected


def test_outside_changes_include_added_edited_and_removed_tags():
    assert list_outside_changes({"team": "x", "cost": "1"}, OLD) == ["cost", "service", "team"]


def test_a_stack_that_stores_no_configuration_has_no_tags_to_remove():
    assert read_configured_tags(InstalledStack(None, {"Resources": {}}), "orders") == {}
