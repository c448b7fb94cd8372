"""Checks that the functions can decrypt the secrets that are under a key of the team's own."""

from __future__ import annotations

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
    """A KMS key. ``state``: such as ``Enabled``. ``delegates``: its policy lets the policies of the
    account's roles decide who decrypts (AWS KMS Developer Guide, "Default key policy")."""

    id: str
    state: str
    delegates: bool


@query_each("secretsmanager:DescribeSecret", "kms:DescribeKey", "kms:GetKeyPolicy")
def read_keys(aws: Aws) -> Mapping[str, QueryResult[Key]]:
    """Read the key of each secret that a function reads, unless that is AWS's own."""
    keys = aws.expected.configuration
    secrets = filter(None, (*keys.secrets_of_functions, keys.notifications.slack_secret))
    return aws.each(
        lambda _, name: look_up(lambda: _key_of(aws, name), "ResourceNotFoundException"), secrets
    )


def _key_of(aws: Aws, secret: str) -> Key | None:
    if not (name := aws("secretsmanager").describe_secret(SecretId=secret).get("KmsKeyId")):
        return None
    key = aws("kms").describe_key(KeyId=name)["KeyMetadata"]
    if key.get("KeyManager") == "AWS":
        return None
    policy = json.loads(aws("kms").get_key_policy(KeyId=key["Arn"], PolicyName="default")["Policy"])
    account = aws[read_identity].required.account
    delegates = any(_delegates(one, account) for one in _list(policy["Statement"]))
    return Key(key["KeyId"], key["KeyState"], delegates)


def _delegates(statement: Mapping[str, Any], account: str) -> bool:
    principal = statement.get("Principal", {})
    named = _list(principal.get("AWS", [])) if isinstance(principal, dict) else [principal]
    everybody = any(one in ("*", account) or one.endswith(f":{account}:root") for one in named)
    actions = _list(statement.get("Action", "*"))
    decrypts = any(fnmatch.fnmatchcase("kms:decrypt", one.lower()) for one in actions)
    return statement["Effect"] == "Allow" and everybody and decrypts


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


@check("secrets")
def check_keys(checks: Checklist, _: Expected, facts: Facts, pending: PendingStacks) -> None:
    """Check each such key. Once the functions' roles exist, its policy may name them."""
    for secret, fact in facts[read_keys].items():
        name, key = f"key of {secret.rpartition(':secret:')[2]}", fact.value
        if fact.unknown:
            checks.skip(fact.unknown, name)
        elif key and key.state != "Enabled":
            checks.fail(name, f"{key.id} is {key.state}", "ask the KMS key's owner to enable it")
        elif key and not key.delegates:
            seen = f"the policy for KMS key {key.id} doesn't allow this account's roles to decrypt"
            fix = (
                "in the key policy, grant kms:Decrypt to the account, with a kms:ViaService "
                "condition for Secrets Manager"
            )
            checks.advise(False, name, seen, fix, lenient=not pending.deployment)
        elif key:
            checks.ok(name, f"the Lambda functions' roles can decrypt with KMS key {key.id}")
