"""Encodes the JSON that our stacks store, such as the configuration and the Lambda settings."""

import json


def encode_for_template(value: object, *, sort_keys: bool = False) -> str:
    """Return compact JSON that CloudFormation passes on unchanged.

    CloudFormation replaces ``{{resolve:...}}`` in a string with a parameter or secret, and has no
    escape syntax. A JSON escape hides the reference, and any JSON parser decodes it again.
    """
    text = json.dumps(value, separators=(",", ":"), sort_keys=sort_keys)
    return text.replace("{{resolve:", r"{\u007bresolve:")
