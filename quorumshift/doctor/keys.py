"""Checks that the Lambda functions can decrypt secrets that use a customer managed KMS key.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``. ``look_up(read, *codes)`` builds a result, treating those AWS error codes as
absent. ``pending.deployment`` is non-empty until the functions' stack exists.
"""

import fnmatch
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.doctor.checks import Checklist, PendingStacks, QueryResult, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, look_up, query_each, read_identity


@dataclass(frozen=True, slots=True)
class Key:
    """A KMS key.

    ``state``: the key state, such as ``Enabled``.
    ``delegates``: the key policy lets the account's IAM policies decide who can decrypt (AWS KMS
    Developer Guide, "Default key policy").
    """

    id: str
    state: str
    delegates: bool


@query_each("secretsmanager:DescribeSecret", "kms:DescribeKey", "kms:GetKeyPolicy")
def read_keys(aws: Aws) -> Mapping[str, QueryResult[Key]]:
    """Read the customer managed key, if any, of each secret that a Lambda function reads."""
    configuration = aws.expected.configuration
    secrets = filter(
        None, (*configuration.secrets_of_functions, configuration.notifications.slack_secret)
    )
    return aws.each(
        lambda _, name: look_up(lambda: _fetch_secret_key(aws, name), "ResourceNotFoundException"),
        secrets,
    )


def _fetch_secret_key(aws: Aws, secret: str) -> Key | None:
    """Read the KMS key that encrypts a secret. Return ``None`` if AWS manages the key."""
    if not (key_id := aws("secretsmanager").describe_secret(SecretId=secret).get("KmsKeyId")):
        return None
    key = aws("kms").describe_key(KeyId=key_id)["KeyMetadata"]
    if key.get("KeyManager") == "AWS":
        return None
    policy = json.loads(aws("kms").get_key_policy(KeyId=key["Arn"], PolicyName="default")["Policy"])
    account = aws[read_identity].required.account
    delegates = any(
        _allows_account_to_decrypt(statement, account)
        for statement in _as_list(policy["Statement"])
    )
    return Key(key["KeyId"], key["KeyState"], delegates)


def _allows_account_to_decrypt(statement: Mapping[str, Any], account: str) -> bool:
    """Whether a key policy statement grants ``kms:Decrypt`` to the whole account, or to
    everyone."""
    principal = statement.get("Principal", {})
    principals = _as_list(principal.get("AWS", [])) if isinstance(principal, dict) else [principal]
    covers_account = any(
        name in ("*", account) or name.endswith(f":{account}:root") for name in principals
    )
    actions = _as_list(statement.get("Action", "*"))
    covers_decrypt = any(fnmatch.fnmatchcase("kms:decrypt", pattern.lower()) for pattern in actions)
    return statement["Effect"] == "Allow" and covers_account and covers_decrypt


def _as_list(value: Any) -> list[Any]:
    """Normalise a policy element, which may be a single value or a list."""
    return value if isinstance(value, list) else [value]


@check("secrets")
def check_keys(checks: Checklist, _: Expected, facts: Facts, pending: PendingStacks) -> None:
    """Check that each customer managed key is enabled, and lets the account's roles decrypt.

    Once the stack exists, a missing account-wide grant is only a warning, because the key policy
    may name the functions' roles directly.
    """
    for secret, fact in facts[read_keys].items():
        name = f"key of {secret.rpartition(':secret:')[2]}"
        key = fact.value
        if fact.unknown:
            checks.skip(fact.unknown, name)
        elif key and key.state != "Enabled":
            checks.fail(name, f"{key.id} is {key.state}", "ask the KMS key's owner to enable it")
        elif key and not key.delegates:
            finding = (
                f"the policy for KMS key {key.id} doesn't allow this account's roles to decrypt"
            )
            fix = (
                "in the key policy, grant kms:Decrypt to the account, with a kms:ViaService "
                "condition for Secrets Manager"
            )
            checks.require_or_warn(False, name, finding, fix, lenient=not pending.deployment)
        elif key:
            checks.ok(name, f"the Lambda functions' roles can decrypt with KMS key {key.id}")
