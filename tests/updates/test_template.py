"""Tests that a stack refuses a downgrade, and a template from a file that names no environment."""

import pytest

from quorumshift.config import load
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored
from tasks import check_update
from tests.synthesized import SMALLEST
from tests.updates.test_requests import stack

__all__ = ["stack"]
INSTALLED = {"StatedEnvironment": "prod", "Version": "1.10.0", "DowngradeFrom": ""}


def send_update(stack, old, new):
    """Return the reason for which the update fails, or an empty string."""
    unchanged = {"Check": "edit", "Configuration": select_checked_keys(as_stored(load(SMALLEST)))}
    event = {"RequestType": "Update", "StackId": "orders-network"}
    event |= {"OldResourceProperties": unchanged | old, "ResourceProperties": unchanged | new}
    check_update.handler(event, None)
    return stack.responses.pop()


@pytest.mark.parametrize(
    ("changes", "refusal"),
    [
        ({"StatedEnvironment": ""}, 'add name = "prod" to [environment]'),
        ({"Version": "1.9.0"}, "--parameters DowngradeFrom=1.10.0"),
        ({"Version": "1.9.0", "DowngradeFrom": "1.9.5"}, "would downgrade it"),
    ],
    ids=["nameless file", "downgrade", "left over from an earlier downgrade"],
)
def test_the_wrong_template_is_refused_but_not_as_the_rollback_of_an_update(
    stack, changes, refusal
):
    assert refusal in send_update(stack, INSTALLED, INSTALLED | changes)
    stack.status = "UPDATE_ROLLBACK_IN_PROGRESS"
    assert send_update(stack, INSTALLED, INSTALLED | changes) == ""


@pytest.mark.parametrize(
    ("old", "changes"),
    [
        (INSTALLED, {"Version": "1.11.0"}),
        (INSTALLED, {"Version": "1.9.0", "DowngradeFrom": "1.10.0"}),
        (INSTALLED | {"StatedEnvironment": ""}, {"StatedEnvironment": ""}),
        (INSTALLED | {"StatedEnvironment": ""}, {}),
        ({}, {}),
    ],
    ids=["upgrade", "allowed downgrade", "always nameless", "name added", "first with the check"],
)
def test_other_templates_are_accepted(stack, old, changes):
    assert send_update(stack, old, INSTALLED | changes) == ""
