"""Uses the policy of each of a guard's KMS keys to let the key's creator manage it.

An IAM policy can't name the key before it exists. CloudFormation doesn't add its own tags to keys,
and any other tag can take five minutes to affect authorization (AWS KMS Developer Guide, "ABAC for
AWS KMS"). But CreateKey checks at once that its caller could change the key's policy, and
CloudFormation then turns on rotation, or deletes the key if the stack fails.
"""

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


def _build_creator_statement(creator: str) -> Json:
    """Return the key policy statement that lets ``creator`` manage a new key.

    ``creator`` is the ARN of a user, role or session. It's matched in a condition, because a
    deleted principal would make the key's policy invalid.
    """
    _, partition, _, _, account, resource = creator.split(":", 5)
    arns = [creator]
    if resource.startswith("assumed-role/"):  # a session's ARN lacks the path of its role
        role = resource.split("/")[1]
        arns = [f"arn:{partition}:iam::{account}:role/{path}{role}" for path in ("", "*/")]
    return {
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


def grant_keys_to_creator(stack: Stack, installed: Json, creator: str) -> Stack:
    """Return the stack with a statement for its creator in each KMS key's policy.

    A key that the ``installed`` template already has keeps its statement, so that an update leaves
    it unchanged. The edited template replaces the old one among the S3 objects to upload.
    """
    template, existing = copy.deepcopy(stack.template), _get_key_statements(installed)
    for name, statements in _get_key_statements(template).items():
        if name in existing:
            statements += (entry for entry in existing[name] if entry.get("Sid") == _CREATOR_SID)
        else:
            statements.append(_build_creator_statement(creator))
    template_key, text = packed(template)
    # `stack.key` is the old template's S3 key, which is a hash of its content.
    packages = {name: content for name, content in stack.objects.items() if name != stack.key}
    return replace(
        stack, template=template, key=template_key, objects={**packages, template_key: text}
    )


def _get_key_statements(template: Json) -> dict[str, list[Json]]:
    """Map each KMS key's logical ID to its policy's statement list (not a copy)."""
    return {
        name: resource["Properties"]["KeyPolicy"]["Statement"]
        for name, resource in template.get("Resources", {}).items()
        if resource["Type"] == TYPE
    }
