"""Lets whoever creates a guard's KMS key manage it, by the key's own policy.

No IAM policy can name that key before it exists. CloudFormation gives it no tag of its own, and
another tag can take five minutes to count (AWS KMS Developer Guide, "ABAC for AWS KMS"). But
CreateKey checks at once that its caller could change the key's policy, and CloudFormation then
turns on its rotation, or deletes it if the stack fails.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from quorumshift.install.assembly import Json, Stack, packed

TYPE = "AWS::KMS::Key"
MANAGE = (
    "kms:DescribeKey kms:GetKey* kms:ListResourceTags kms:EnableKeyRotation kms:PutKeyPolicy "
    "kms:TagResource kms:UntagResource kms:UpdateKeyDescription kms:ScheduleKeyDeletion"
)
"""What CloudFormation calls for our key (the schema of its type, under "handlers")."""
_SID = "Creator"


def for_creator(creator: str) -> list[Json]:
    """Return the statements for a new key. ``creator``: the ARN of a user, role or session.

    A condition names it, because a principal that is deleted makes a key's policy invalid.
    """
    _, partition, _, _, account, resource = creator.split(":", 5)
    arns = [creator]
    if resource.startswith("assumed-role/"):  # a session's ARN lacks the path of its role
        role = resource.split("/")[1]
        arns = [f"arn:{partition}:iam::{account}:role/{path}{role}" for path in ("", "*/")]
    statement = {
        "Sid": _SID,
        "Effect": "Allow",
        "Principal": {"AWS": "*"},
        "Action": MANAGE.split(),
        "Resource": "*",
        "Condition": {
            "StringEquals": {"kms:CallerAccount": account},
            "ArnLike": {"aws:PrincipalArn": arns},
        },
    }
    return [statement]


def kept_from(template: Json) -> list[Json]:
    """Return those statements of an installed stack, so that an update leaves its key alone."""
    return [statement for statement in _statements(template) if statement.get("Sid") == _SID]


def with_statements(stack: Stack, statements: list[Json]) -> Stack:
    """Return the stack with these statements in the policy of its key, if it has one."""
    template = copy.deepcopy(stack.template)
    _statements(template).extend(statements)
    key, text = packed(template)
    packages = {name: content for name, content in stack.objects.items() if name != stack.key}
    return replace(stack, template=template, key=key, objects={**packages, key: text})


def _statements(template: Json) -> list[Json]:
    keys = (resource for resource in template["Resources"].values() if resource["Type"] == TYPE)
    return next((key["Properties"]["KeyPolicy"]["Statement"] for key in keys), [])
