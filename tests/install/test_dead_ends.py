"""Tests the ways out of a failed rollback, a failed validation and an interrupted ``uninstall``.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed.
"""

import json
import re
import shlex
from unittest.mock import Mock

import pytest

from awsstage.cloudformation import changes
from awsstage.testing.service import engine, until
from quorumshift.cli.commands.install import removal
from quorumshift.install import final_snapshot
from quorumshift.install.assembly import Stack
from quorumshift.install.stack_advice import explain_failed_rollback
from quorumshift.install.stacks import Existing, Prepared, StackFailed, Stacks
from quorumshift.install.teardown import Teardown
from tests.adapters.aws.api import make_client_error
from tests.install.miniature import build_resource, build_ssm_parameter, miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
BROKEN = build_resource("SSM::Parameter", Name="/aws/reserved", Type="String", Value="x")
STACK_ID = "arn:aws:cloudformation:us-east-1:123456789012:stack/orders-service/1"
STACK = Stack("orders-service", {"Resources": {}}, "key", {}, {}, protected=False)
LISTENER = "AWS::ElasticLoadBalancingV2::Listener"
VALIDATION = (
    "The following hook(s)/validation failed: [AWS::EarlyValidation::ResourceExistenceCheck]. To "
    "troubleshoot Early Validation errors, use the DescribeEvents API for detailed failure "
    "information."
)
"""As quoted in serverless/serverless, issue 13248."""


def build_events(*entries):
    """Build a stack's events, newest first, from ``(logical ID, status)`` in the order they
    happened."""
    return [
        {
            "EventId": str(number),
            "LogicalResourceId": name,
            "PhysicalResourceId": STACK_ID if name == "stack" else name,
            "ResourceType": LISTENER if name == "Listener" else "AWS::Other",
            "ResourceStatus": status,
        }
        for number, (name, status) in enumerate(entries)
    ][::-1]


@pytest.mark.parametrize("can_fix", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_the_printed_command_gets_a_stack_out_of_a_failed_rollback(miniature, monkeypatch, can_fix):
    def deny_rollback(kind, change):
        if change.after.get("Value") == "old":
            raise ValueError("denied by a policy")
        return find_updater(kind, change)

    resources = miniature.resources["network"]
    resources["Value"] = build_ssm_parameter("old")
    miniature.run(INSTALL)
    find_updater = changes.find_updater
    monkeypatch.setattr(changes, "find_updater", deny_rollback)
    resources |= {"Value": build_ssm_parameter("new"), "Broken": BROKEN | {"DependsOn": ["Value"]}}
    first_output = miniature.run(INSTALL, 1)
    del resources["Broken"]
    output = miniature.refuse(INSTALL, 1)
    advice = output[output.index("Value could not be rolled back: denied by a policy") :]
    assert first_output.endswith(advice)
    assert "WARNING" not in advice

    command, _, skip = map(shlex.split, re.findall("`(.*?)`", advice))
    assert command[:4] == ["aws", "cloudformation", "continue-update-rollback", "--stack-name"]
    assert command[5:] == ["--region", "us-east-1"]
    if can_fix:
        monkeypatch.setattr(changes, "find_updater", find_updater)
    client, stack = miniature.client("cloudformation"), {"StackName": command[4]}
    client.continue_update_rollback(**stack, **({} if can_fix else {"ResourcesToSkip": skip[1:]}))
    until(lambda: client.describe_stacks(**stack)["Stacks"][0]["StackStatus"].endswith("COMPLETE"))
    miniature.run(INSTALL)


@pytest.mark.parametrize(
    ("update", "rollback", "warns"),
    [
        pytest.param([], [], False, id="only an earlier update changed it"),
        pytest.param(["UPDATE_COMPLETE"], [], True, id="not rolled back yet"),
        pytest.param(["UPDATE_FAILED"], [], True, id="its update failed"),
        pytest.param(["UPDATE_COMPLETE"], ["UPDATE_FAILED"], True, id="its rollback failed"),
        pytest.param(["UPDATE_COMPLETE"], ["UPDATE_COMPLETE"], False, id="already rolled back"),
    ],
)
def test_the_advice_warns_if_continuing_would_reset_a_listener(update, rollback, warns):
    events = build_events(
        ("Listener", "UPDATE_COMPLETE"),
        ("stack", "UPDATE_IN_PROGRESS"),
        *(("Listener", status) for status in update),
        ("Cause", "UPDATE_FAILED"),
        ("stack", "UPDATE_ROLLBACK_IN_PROGRESS"),
        *(("Listener", status) for status in rollback),
        ("stack", "UPDATE_ROLLBACK_FAILED"),
        ("stack", "UPDATE_ROLLBACK_IN_PROGRESS"),  # someone has already tried to continue
        ("Stuck", "UPDATE_FAILED"),
        ("stack", "UPDATE_ROLLBACK_FAILED"),
    )
    advice = explain_failed_rollback(lambda *words: " ".join(words), STACK_ID, events)
    assert ("continuing the rollback resets Listener" in advice) is warns
    assert "Stuck`" in advice
    assert "Cause" not in advice  # AWS can skip only a resource whose rollback failed


@pytest.mark.parametrize(("reason", "is_validation"), [(VALIDATION, True), ("Bad type", False)])
def test_a_change_set_that_fails_validation_is_kept_for_describe_events(reason, is_validation):
    client = Mock()
    client.create_change_set.return_value = {"Id": "arn:change-set"}
    client.describe_change_set.return_value = {"Status": "FAILED", "StatusReason": reason}
    existing = Existing(STACK_ID, STACK.name, "CREATE_COMPLETE", "", "", protected=False)
    stacks = Stacks(client, Mock(), Mock(), print)
    with pytest.raises(StackFailed) as failure, stacks.prepared(STACK, existing):
        pass
    command = "describe-events --filters FailedEvents=true --change-set-name arn:change-set`"
    assert (command in str(failure.value)) is is_validation
    assert client.delete_change_set.called is not is_validation


def test_a_new_stack_that_fails_validation_is_named_by_its_arn():
    """Its name would find nothing, because CloudFormation has deleted the stack."""
    statuses = ("CREATE_IN_PROGRESS", "DELETE_IN_PROGRESS", "DELETE_COMPLETE")
    events = build_events(*(("stack", status) for status in statuses))
    events[1]["ResourceStatusReason"] = VALIDATION
    client = Mock()
    client.describe_stacks.side_effect = make_client_error("ValidationError")
    client.create_stack.return_value = {"StackId": STACK_ID}
    client.describe_stack_events.return_value = {"StackEvents": events}
    with pytest.raises(StackFailed, match=f"describe-events .* --stack-name {STACK_ID}`"):
        Stacks(client, Mock(), Mock(), print).apply(Prepared(STACK, ()))


def test_a_second_uninstall_uses_the_final_snapshot_of_the_first(miniature, monkeypatch):
    def interrupt_after_the_pipeline(teardown, stack):
        delete_stack(teardown, stack)
        raise KeyboardInterrupt

    s3, delete = miniature.client("s3"), f"uninstall --yes --delete-service {miniature.name}"
    snapshot = {"Bucket": miniature.name, "Key": "2027-01-04/final-120000.db"}
    location = "s3://{Bucket}/{Key}".format(**snapshot)
    s3.create_bucket(Bucket=miniature.name)
    miniature.edit({"raft.snapshot_days": 7})
    miniature.outputs["deployment"]["Snapshots"] = {"Value": miniature.name}
    miniature.run(INSTALL)
    delete_stack = Teardown.delete
    with monkeypatch.context() as patch:
        patch.setattr(removal, "save_snapshot", lambda *_: location)
        patch.setattr(Teardown, "delete", interrupt_after_the_pipeline)
        miniature.run(delete, 130)

    assert "Cannot save a final snapshot" in miniature.refuse(delete)  # it isn't in the bucket
    s3.put_object(**snapshot)
    with monkeypatch.context() as patch:
        patch.setattr(final_snapshot, "_RECENT_SECONDS", -1)
        assert f"saved the final snapshot {location}" in miniature.refuse(delete)
    assert "An earlier run saved" in miniature.run(f"{delete} --output json")
    assert json.loads(miniature.stdout)["snapshot"] == location
    assert not miniature.count_events()
