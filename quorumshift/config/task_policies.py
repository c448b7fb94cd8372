"""Reads ``service.policies``, whose items are managed policy ARNs or JSON policy documents."""

import json
import re
from typing import Any

_MANAGED_POLICY = re.compile(r"arn:aws[a-z-]*:iam::(aws|\d{12}):policy/[\w+=,.@/-]+")
_ELEMENTS = {
    "Effect": (r"Allow|Deny", '"Allow" or "Deny"'),
    "Action": (r"\*|[a-zA-Z0-9-]+:[a-zA-Z0-9*?]+", 'actions such as "s3:GetObject"'),
    "Resource": (r"\*|arn:([^:]*:){4}.+", 'ARNs or "*"'),
}
_KNOWN_ELEMENTS = {*_ELEMENTS, "NotAction", "NotResource", "Condition", "Sid"}


def parse_statements(policy: str) -> list[dict[str, Any]]:
    """Return a document's statements, or none for an ARN. Raises ``ValueError``.

    Each ``Sid`` is left out, because all the statements go into one policy, where it may repeat.
    """
    if _MANAGED_POLICY.fullmatch(policy):
        return []
    try:
        document = json.loads(policy)
    except (json.JSONDecodeError, RecursionError) as error:
        raise ValueError(
            f"has an item that is neither the ARN of an IAM policy nor valid JSON ({error})"
        ) from None
    found = document.get("Statement") if isinstance(document, dict) else None
    statements: list[Any] = found if isinstance(found, list) else [found]
    if not statements or not all(isinstance(statement, dict) for statement in statements):
        raise ValueError('has a document without statements. Write {"Statement": [{...}]}')
    for statement in statements:
        _check_statement(statement)
        statement.pop("Sid", None)
    return statements


def _check_statement(statement: dict[str, Any]) -> None:
    if unknown := statement.keys() - _KNOWN_ELEMENTS:
        raise ValueError(f"has a statement with {min(unknown)}, which a role's policy can't have")
    if not isinstance(statement.get("Condition", {}), dict):
        raise ValueError("has a statement whose Condition isn't a JSON object")
    for name, (pattern, allowed) in _ELEMENTS.items():
        if name in statement and f"Not{name}" in statement:
            raise ValueError(f"has a statement with both {name} and Not{name}")
        value = statement.get(name, statement.get(f"Not{name}"))
        items = value if isinstance(value, list) and name != "Effect" else [value]
        if not items or not all(re.fullmatch(pattern, str(item)) for item in items):
            raise ValueError(f"needs {allowed} as each statement's {name}, not {json.dumps(value)}")
