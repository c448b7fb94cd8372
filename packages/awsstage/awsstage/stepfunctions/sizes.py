"""Enforces Step Functions' payload limit, measured as on AWS: in bytes of compact UTF-8 JSON.

moto adds a space after each comma and colon, escapes non-ASCII characters, and doesn't check an
execution's input.
"""

import json
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import Refused

MAX_PAYLOAD_BYTES = 262_144
"""AWS Step Functions Developer Guide, "Service quotas": maximum input or output size."""

_LAMBDA_RESPONSE_KEYS = {"StatusCode", "Payload"}
"""Identifies a response from Lambda, in which only the payload counts towards the limit."""


class InputTooLarge(Refused):
    """An execution's input exceeds the payload limit."""

    code = "ValidationException"


def measure_json_bytes(value: Any) -> int:
    return len(json.dumps(value, separators=(",", ":"), ensure_ascii=False, default=str).encode())


def install() -> None:
    """Replace moto's size check in each module that uses it."""
    from moto.stepfunctions.parser.asl.component.state import state
    from moto.stepfunctions.parser.asl.component.state.exec.state_task import state_task_lambda

    def is_within_size_quota(value: Any) -> bool:
        is_lambda_response = isinstance(value, dict) and value.keys() == _LAMBDA_RESPONSE_KEYS
        return (
            measure_json_bytes(value["Payload"] if is_lambda_response else value)
            <= MAX_PAYLOAD_BYTES
        )

    for module in (state, state_task_lambda):
        patch_moto(module, "is_within_size_quota", is_within_size_quota, "value")


def check_input_size(execution_input: str | None) -> None:
    """Raise :class:`InputTooLarge` if an execution's input exceeds the limit."""
    if execution_input is not None and len(execution_input.encode()) > MAX_PAYLOAD_BYTES:
        raise InputTooLarge(
            f"1 validation error detected: the input has {len(execution_input.encode())} bytes "
            f"and may have {MAX_PAYLOAD_BYTES}"
        )
