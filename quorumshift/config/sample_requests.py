"""Checks and fills in the request templates ``rehearsal.write`` and ``rehearsal.read``."""

import json
import re
from typing import NamedTuple

REQUEST = {
    "pattern": r"|(GET|POST|PUT|PATCH) /[A-Za-z0-9._~/:@+,;=&%?*{}-]*( .+)?",
    "allowed": "GET, POST, PUT or PATCH, then a path, then an optional body on the same line",
}
_PLACEHOLDER = re.compile(r"\{(\w+)\}")


class SampleRequest(NamedTuple):
    method: str
    path: str
    body: str

    @property
    def is_json(self) -> bool:
        """Whether the body is meant as a JSON object. Any other body is sent as plain bytes."""
        return self.body.startswith("{")


def fill_request(template: str, key: str, value: str = "") -> SampleRequest:
    """Fill in a template. ``key`` and ``value`` aren't escaped, so use only letters, digits and
    hyphens."""
    method, _, rest = template.replace("{key}", key).replace("{value}", value).partition(" ")
    path, _, body = rest.partition(" ")
    return SampleRequest(method, path, body.strip())


def check_write(template: str) -> None:
    """Raise ``ValueError`` unless the template can store a value under a key."""
    _check(template, ("key", "value"), 'PUT /kv/{key} {"value": "{value}"}')


def check_read(template: str) -> None:
    """Raise ``ValueError`` unless the template can read a key. It must not send the value, because
    a server that echoed the request would then seem to have stored it."""
    _check(template, ("key",), "GET /kv/{key}")


def _check(template: str, placeholders: tuple[str, ...], example: str) -> None:
    if not template:
        return
    if set(_PLACEHOLDER.findall(template)) != set(placeholders):
        required = " and ".join(f"{{{name}}}" for name in placeholders)
        raise ValueError(f"must contain {required}, and no other placeholder, as in '{example}'")
    request = fill_request(template, "a-key", "a-value")
    if request.is_json:
        try:
            json.loads(request.body)
        except json.JSONDecodeError as error:
            raise ValueError(
                f"has a body that isn't valid JSON ({error.msg}). Placeholders are replaced with "
                'text, so put them in quotes: "{key}"'
            ) from None
