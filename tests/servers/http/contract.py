"""Validates requests and responses against the OpenAPI contract in ``docs/raft-over-http.yaml``."""

import functools
import json
import re
from typing import Any

import yaml
from jsonschema import Draft202012Validator

from quorumshift_rehearsal.samples import ROOT

CONTRACT_FILE = ROOT / "docs" / "raft-over-http.yaml"


@functools.cache
def load_contract() -> dict[str, Any]:
    contract: dict[str, Any] = yaml.safe_load(CONTRACT_FILE.read_text(encoding="utf-8"))
    return contract


def find_operation(method: str, path: str) -> dict[str, Any]:
    """Return the OpenAPI operation for a request, or raise ``LookupError``."""
    for template, item in load_contract()["paths"].items():
        pattern = re.sub(r"\{\w+\}", "[^/]+", template)
        if re.fullmatch(pattern, path) and method.lower() in item:
            definition: dict[str, Any] = item[method.lower()]
            return definition
    raise LookupError(f"{method} {path} is no call of the contract")


def validate_request(method: str, path: str, body: Any) -> None:
    """Raise an exception unless the contract allows this request."""
    request_body = find_operation(method, path).get("requestBody")
    if request_body is None:
        assert not body, (method, path, body)
    else:
        _validate(request_body["content"]["application/json"]["schema"], body)


def validate_response(method: str, path: str, status: int, body: Any) -> None:
    """Raise an exception unless the contract allows this response."""
    response = find_operation(method, path)["responses"][str(status)]
    if "$ref" in response:
        response = load_contract()["components"]["responses"][response["$ref"].rpartition("/")[2]]
    if "content" in response:
        _validate(response["content"]["application/json"]["schema"], body)
    else:
        assert body is None


def _validate(schema: dict[str, Any], value: Any) -> None:
    full_schema = {**schema, "components": load_contract()["components"]}
    Draft202012Validator(full_schema).validate(json.loads(json.dumps(value)))
