"""Reads the requests and JSON pointers that a team writes into its configuration."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

PATH = r"/[A-Za-z0-9._~/:@+,;=&%?*-]*"
POINTER = r"#(/([^/~]|~[01])*)+"
CHANGE = rf"(POST|PUT|DELETE) {PATH}( \{{.*)?"
"""A method, a path, and perhaps a body."""
PLACEHOLDER = re.compile(r"\{(id|address)\}")


def pick(key: str, text: str, answer: Any) -> Any:
    """Return what the pointer in ``text`` (RFC 6901) points at. Raises ``ValueError`` that names
    ``key``."""
    for part in text.partition("#/")[2].split("/"):
        step = part.replace("~1", "/").replace("~0", "~")
        if isinstance(answer, list):
            answer = {str(at): one for at, one in enumerate(answer)}
        if not isinstance(answer, dict) or step not in answer:
            raise ValueError(f"the response has no {step!r} field ({key} is {text!r})")
        answer = answer[step]
    return answer


def filled(path: str, values: Mapping[str, str]) -> str:
    """Return a path with these values for its placeholders."""
    return PLACEHOLDER.sub(lambda found: quote(values[found[1]], safe=""), path)


def request_of(text: str, values: Mapping[str, str]) -> tuple[str, str, dict[str, Any]]:
    """Return method, path and body of a :data:`CHANGE`. Raises ``ValueError``."""
    method, _, rest = text.partition(" ")
    path, _, body = rest.partition(" ")
    body = PLACEHOLDER.sub(lambda found: json.dumps(values[found[1]])[1:-1], body)
    return method, filled(path, values), json.loads(body or "{}")
