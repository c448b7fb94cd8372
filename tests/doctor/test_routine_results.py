"""``doctor`` and ``install`` summarize routine results without hiding problems.

``fit(…)`` builds the query results of a healthy account, with optional overrides.
"""

from unittest.mock import Mock

import pytest

from quorumshift.doctor.checks import Checklist
from quorumshift.doctor.report import as_json, as_text
from quorumshift.install.changes import Action, ResourceChange, format_stack_changes
from quorumshift.install.stacks import Stacks


@pytest.mark.parametrize("warns", [False, True])
def test_brief_output_hides_inapplicable_checks_but_keeps_warnings_and_skip_reasons(warns):
    checks = Checklist("limits")
    checks.not_applicable("unused", "a")
    checks.skip("not allowed", "b")
    checks.skip("timed out", "c")
    if warns:
        checks.warn("d", "too low", "raise it")
    text = as_text([checks.group()], brief=True)
    assert "unused" not in text
    assert "not allowed" in text
    assert "timed out" in text
    assert ("too low" in text) is warns
    assert as_json([checks.group()])["counts"]["skip"] == 3 + warns  # a warning counts as a skip


@pytest.mark.parametrize("verbose", [False, True])
def test_stack_progress_lists_a_resource_only_if_verbose_or_if_it_failed(verbose):
    statuses = {"stack": "UPDATE_COMPLETE", "Old": "DELETE_FAILED"}
    statuses |= {f"Role{number}": "UPDATE_COMPLETE" for number in range(66)}
    events = [
        {"ResourceStatus": status}
        | dict.fromkeys(("EventId", "LogicalResourceId", "PhysicalResourceId"), name)
        for name, status in statuses.items()
    ]
    client, lines = Mock(describe_stack_events=lambda **_: {"StackEvents": events}), []
    Stacks(client, Mock(), Mock(), lines.append, verbose=verbose)._follow(
        "stack", "db", "UPDATE", 66, ""
    )
    # One line for the stack and one for the failure, plus one per role or per quarter of the roles.
    assert len(lines) == (68 if verbose else 6)
    assert ("Role" in "".join(lines)) is verbose
    assert "66 of 66" in lines[-3]
    assert "Old: DELETE_FAILED" in lines[-2]


@pytest.mark.parametrize("action", [Action.REMOVE, Action.REPLACE])
def test_the_stack_change_summary_lists_deleted_and_replaced_resources(action):
    change = ResourceChange("db", action, "Snapshots1A", "AWS::S3::Bucket")
    assert "Snapshots1A" in format_stack_changes([change], 80, keeps_stack=True)
