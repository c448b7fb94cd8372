"""Preserves ECS fields that are newer than the installed SDK.

botocore drops unknown fields from responses and rejects them in requests. So task definitions and
service settings are copied as raw JSON, which bypasses its checks. Service deployments are only
read, so their unknown fields are merged into the parsed response: Lambda's botocore may be too old
for their weights and ``hookDetails``.
"""

import json
from collections.abc import Mapping
from typing import Any

RAW = "quorumshiftRaw"
"""Key in an answer, or in the parameters of a request, for the JSON as it is sent."""
_REGISTER = "ecs.RegisterTaskDefinition"
_DEPLOYMENTS = "ecs.DescribeServiceDeployments"
_READ = ("ecs.DescribeTaskDefinition", "ecs.DescribeServices", _DEPLOYMENTS, _REGISTER)
_WRITTEN = (_REGISTER, "ecs.UpdateService")


def register_raw_json_handlers(events: Any) -> None:
    """Make a botocore client return and accept raw JSON under the ``RAW`` key."""
    for operation in _READ:
        events.register(
            f"before-parse.{operation}", _save_raw_response, unique_id=f"raw-{operation}"
        )
    events.register(
        f"after-call.{_DEPLOYMENTS}", _reattach_unknown_fields, unique_id="raw-complete"
    )
    for operation in _WRITTEN:
        take, send = f"raw-take-{operation}", f"raw-send-{operation}"
        events.register(f"before-parameter-build.{operation}", _stash_raw_request, unique_id=take)
        events.register(f"before-call.{operation}", _use_raw_request, unique_id=send)


def drop_unknown_fields(value: Any, shape: Any) -> Any:
    """``value`` without the fields that a botocore ``shape`` does not have, at every depth."""
    if shape.type_name == "structure":
        members = shape.members
        return {
            key: drop_unknown_fields(child, members[key])
            for key, child in value.items()
            if key in members
        }
    if shape.type_name == "list":
        return [drop_unknown_fields(child, shape.member) for child in value]
    return value


def find_unknown_fields(value: Any, shape: Any, prefix: str = "") -> dict[str, Any]:
    """Return the values of the fields that the botocore ``shape`` lacks, by their paths."""
    unknown: dict[str, Any] = {}
    if shape.type_name == "structure":
        for key, child in value.items():
            path = f"{prefix}.{key}" if prefix else key
            if key in shape.members:
                unknown |= find_unknown_fields(child, shape.members[key], path)
            else:
                unknown[path] = child
    elif shape.type_name == "list":
        for index, child in enumerate(value):
            unknown |= find_unknown_fields(child, shape.member, f"{prefix}[{index}]")
    return unknown


def without_nulls(value: Any) -> Any:
    """``value`` without its null fields, which botocore leaves out too."""
    if isinstance(value, dict):
        return {key: without_nulls(child) for key, child in value.items() if child is not None}
    if isinstance(value, list):
        return [without_nulls(child) for child in value]
    return value


def _save_raw_response(
    response_dict: Mapping[str, Any], customized_response_dict: dict[str, Any], **_: Any
) -> None:
    """Keep a successful response's JSON. botocore merges ``customized_response_dict`` into the
    parsed response."""
    if response_dict["status_code"] >= 300:
        return
    try:
        customized_response_dict[RAW] = without_nulls(json.loads(response_dict["body"]))
    except ValueError:
        return  # client.py rejects a body that isn't JSON


def _reattach_unknown_fields(parsed: dict[str, Any], **_: Any) -> None:
    _merge_missing(parsed, parsed.pop(RAW, {}))


def _merge_missing(parsed: Any, raw: Any) -> None:
    """Add what only ``raw`` has, at every depth. What botocore has parsed, such as times, stays."""
    if isinstance(parsed, dict) and isinstance(raw, dict):
        for key, child in raw.items():
            if key in parsed:
                _merge_missing(parsed[key], child)
            else:
                parsed[key] = child
    elif isinstance(parsed, list) and isinstance(raw, list):
        for pair in zip(parsed, raw, strict=False):
            _merge_missing(*pair)


def _stash_raw_request(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Move the raw request out of the parameters before botocore validates them."""
    context[RAW] = params.pop(RAW, None)


def _use_raw_request(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Replace the serialized body with the stashed raw request, if there is one."""
    if context.get(RAW) is not None:
        params["body"] = json.dumps(context[RAW]).encode()
