"""``docs/raft-over-http.yaml`` as something that requests and answers can be held against."""

from __future__ import annotations

import functools
import json
import re
from typing import Any

import yaml
from jsonschema import Draft202012Validator

from quorumshift_rehearsal.samples import ROOT

PAGE = ROOT / "docs" / "raft-over-http.yaml"


@functools.cache
def document() -> dict[str, Any]:
    """The page."""
    found: dict[str, Any] = yaml.safe_load(PAGE.read_text(encoding="utf-8"))
    return found


def operation(method: str, path: str) -> dict[str, Any]:
    """What the page says of this call. Raises ``LookupError`` if there is none."""
    for template, item in document()["paths"].items():
        pattern = re.sub(r"\{\w+\}", "[^/]+", template)
        if re.fullmatch(pattern, path) and method.lower() in item:
            found: dict[str, Any] = item[method.lower()]
            return found
    raise LookupError(f"{method} {path} is no call of the contract")


def expect_request(method: str, path: str, body: Any) -> None:
    """Raises ``jsonschema.ValidationError`` unless this is a request of the contract."""
    wanted = operation(method, path).get("requestBody")
    if wanted is None:
        assert not body, (method, path, body)
    else:
        _validate(wanted["content"]["application/json"]["schema"], body)


def expect_answer(method: str, path: str, status: int, body: Any) -> None:
    """The same of an answer."""
    response = operation(method, path)["responses"][str(status)]
    if "$ref" in response:
        response = document()["components"]["responses"][response["$ref"].rpartition("/")[2]]
    if "content" in response:
        _validate(response["content"]["application/json"]["schema"], body)
    else:
        assert body is None


def _validate(schema: dict[str, Any], value: Any) -> None:
    whole = {**schema, "components": document()["components"]}
    Draft202012Validator(whole).validate(json.loads(json.dumps(value)))
