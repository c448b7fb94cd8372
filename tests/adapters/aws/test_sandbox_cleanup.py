"""Tests that the sandbox's temporary AWS resources are deleted, or reported as leftovers."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError

from quorumshift.probe.sandbox.infrastructure import CLEANUP_TIMEOUT_SECONDS, Removals
from tests.usecases.fake_clock import Clock


def test_undeletable_resource_is_retried_until_the_timeout_and_then_reported(
    client: Callable[[str], Any],
) -> None:
    iam, clock = client("iam"), Clock(0)
    removals = Removals(clock, print)
    for name in ("held", "free"):
        removals.create_and_track(
            f"the role {name}",
            f"aws iam delete-role --role-name {name}",
            lambda name=name: iam.delete_role(RoleName=name),
            lambda name=name: iam.create_role(RoleName=name, AssumeRolePolicyDocument="{}"),
        )
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    # IAM refuses to delete a role that has an inline policy.
    iam.put_role_policy(RoleName="held", PolicyName="theirs", PolicyDocument=policy)
    (left,) = removals.delete_all()
    assert (left.what, left.command) == ("the role held", "aws iam delete-role --role-name held")
    assert "DeleteConflict" in left.why
    assert clock.time > CLEANUP_TIMEOUT_SECONDS
    assert [role["RoleName"] for role in iam.list_roles()["Roles"]] == ["held"]


def test_resource_that_already_exists_after_an_sdk_retry_is_deleted(
    client: Callable[[str], Any],
) -> None:
    """The first attempt created the role, but its reply was lost."""
    iam = client("iam")

    def make() -> None:
        iam.create_role(RoleName="ours", AssumeRolePolicyDocument="{}")
        told = {"Error": {"Code": "EntityAlreadyExists"}, "ResponseMetadata": {"RetryAttempts": 1}}
        raise ClientError(told, "CreateRole")

    removals = Removals(Clock(), print)
    with pytest.raises(ClientError):
        removals.create_and_track(
            "the role ours", "", lambda: iam.delete_role(RoleName="ours"), make
        )
    assert removals.delete_all() == ()
    assert iam.list_roles()["Roles"] == []


def test_resource_that_existed_before_the_first_attempt_is_not_deleted(
    client: Callable[[str], Any],
) -> None:
    """It may be somebody else's."""
    iam = client("iam")
    iam.create_role(RoleName="theirs", AssumeRolePolicyDocument="{}")
    removals = Removals(Clock(), print)
    with pytest.raises(ClientError, match="EntityAlreadyExists"):
        removals.create_and_track(
            "the role theirs",
            "aws iam delete-role --role-name theirs",
            lambda: iam.delete_role(RoleName="theirs"),
            lambda: iam.create_role(RoleName="theirs", AssumeRolePolicyDocument="{}"),
        )
    assert removals.delete_all() == ()
    assert len(iam.list_roles()["Roles"]) == 1
