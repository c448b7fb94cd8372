"""Interprets the request templates and JSON pointers in ``[raft.http]`` and ``[raft.declared]``."""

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


def resolve_pointer(key: str, text: str, document: Any) -> Any:
    """Return the value in ``document`` that the JSON pointer (RFC 6901) in ``text`` selects.

    If the field is missing, raises a ``ValueError`` that mentions the configuration ``key``.
    """
    for part in text.partition("#/")[2].split("/"):
        field_name = part.replace("~1", "/").replace("~0", "~")
        if isinstance(document, list):
            document = {str(index): item for index, item in enumerate(document)}
        if not isinstance(document, dict) or field_name not in document:
            raise ValueError(f"the response has no {field_name!r} field ({key} is {text!r})")
        document = document[field_name]
    return document


def fill_path(path: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders in a path with their URL-encoded values."""
    return PLACEHOLDER.sub(lambda match: quote(values[match[1]], safe=""), path)


def parse_request_template(text: str, values: Mapping[str, str]) -> tuple[str, str, dict[str, Any]]:
    """Fill in a template such as ``POST /promote {"id": "{id}"}``, and return its method, path and
    body. Raises ``ValueError`` if the body isn't valid JSON."""
    method, _, rest = text.partition(" ")
    path, _, body = rest.partition(" ")
    # Escape each value for JSON, but drop the quotes: the template supplies any that it needs.
    body = PLACEHOLDER.sub(lambda match: json.dumps(values[match[1]])[1:-1], body)
    return method, fill_path(path, values), json.loads(body or "{}")
