"""Uses the key policy of a guard's KMS key to let the key's creator manage it.

An IAM policy can't name the key before it exists. CloudFormation doesn't add its own tags to keys,
and any other tag can take five minutes to affect authorization (AWS KMS Developer Guide, "ABAC for
AWS KMS"). But CreateKey checks at once that its caller could change the key's policy, and
CloudFormation then turns on rotation, or deletes the key if the stack fails.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from quorumshift.install.assembly import Json, Stack, packed

TYPE = "AWS::KMS::Key"
MANAGE_KEY_ACTIONS = (
    "kms:DescribeKey kms:GetKey* kms:ListResourceTags kms:EnableKeyRotation kms:PutKeyPolicy "
    "kms:TagResource kms:UntagResource kms:UpdateKeyDescription kms:ScheduleKeyDeletion"
)
"""The actions that CloudFormation calls on the key (see "handlers" in the resource type's
schema)."""
_CREATOR_SID = "Creator"


def build_creator_statements(creator: str) -> list[Json]:
    """Return the key policy statements that let ``creator`` manage a new key.

    ``creator`` is the ARN of a user, role or session. It's matched in a condition, because a
    deleted principal would make the key's policy invalid.
    """
    _, partition, _, _, account, resource = creator.split(":", 5)
    arns = [creator]
    if resource.startswith("assumed-role/"):  # a session's ARN lacks the path of its role
        role = resource.split("/")[1]
        arns = [f"arn:{partition}:iam::{account}:role/{path}{role}" for path in ("", "*/")]
    statement = {
        "Sid": _CREATOR_SID,
        "Effect": "Allow",
        "Principal": {"AWS": "*"},
        "Action": MANAGE_KEY_ACTIONS.split(),
        "Resource": "*",
        "Condition": {
            "StringEquals": {"kms:CallerAccount": account},
            "ArnLike": {"aws:PrincipalArn": arns},
        },
    }
    return [statement]


def find_creator_statements(template: Json) -> list[Json]:
    """Return an installed template's creator statements, so that an update leaves them
    unchanged."""
    return [
        statement
        for statement in _get_key_statements(template)
        if statement.get("Sid") == _CREATOR_SID
    ]


def with_statements(stack: Stack, statements: list[Json]) -> Stack:
    """Return the stack with these statements added to its KMS key's policy, if it has a key.

    The edited template replaces the old one among the S3 objects to upload.
    """
    template = copy.deepcopy(stack.template)
    _get_key_statements(template).extend(statements)
    template_key, text = packed(template)
    # `stack.key` is the old template's S3 key, which is a hash of its content.
    packages = {name: content for name, content in stack.objects.items() if name != stack.key}
    return replace(
        stack, template=template, key=template_key, objects={**packages, template_key: text}
    )


def _get_key_statements(template: Json) -> list[Json]:
    """Return the KMS key policy's statement list (not a copy), or an empty list without a key."""
    keys = (resource for resource in template["Resources"].values() if resource["Type"] == TYPE)
    return next((key["Properties"]["KeyPolicy"]["Statement"] for key in keys), [])
