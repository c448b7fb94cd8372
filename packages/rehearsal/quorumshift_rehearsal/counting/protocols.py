"""Builds the load generator's HTTP requests, and parses the responses."""

import base64
import json
from typing import Any

KV, ETCD_JSON, GET, OWN = "kv", "etcd", "get", "own"
"""The protocols: the sample services' ``/kv`` API, etcd's JSON gateway, GETs of one path, and the
user's own requests from ``[rehearsal]``."""
PAGE_SIZE = 500
Request = tuple[str, str, bytes | None]
"""Method, path and body."""


class KeyValueProtocol:
    """The ``/kv`` API of the sample services.

    ``write``, ``read`` and ``page`` build requests. ``value`` and ``items`` parse JSON responses,
    and raise ``ValueError`` or ``LookupError`` for a malformed one.
    """

    def write(self, key: str, value: str) -> Request:
        return "PUT", f"/kv/{key}", value.encode()

    def read(self, key: str) -> Request:
        return "GET", f"/kv/{key}", None

    def value(self, response: Any) -> str:
        return str(response["value"])

    def page(self, prefix: str, after: str) -> Request:
        """Build a request for the next page of keys with ``prefix``, following the key
        ``after``."""
        return "GET", f"/kv?prefix={prefix}&after={after}&limit={PAGE_SIZE}", None

    def items(self, response: Any) -> tuple[dict[str, str], bool]:
        """Return a page's keys and values, and whether more pages follow."""
        return response["items"], response["more"]


class EtcdJsonProtocol(KeyValueProtocol):
    """The key-value API of etcd's JSON gateway, which encodes keys and values in base64."""

    def write(self, key: str, value: str) -> Request:
        return _build_post("put", key=_to_base64(key), value=_to_base64(value))

    def read(self, key: str) -> Request:
        return _build_post("range", key=_to_base64(key))

    def value(self, response: Any) -> str:
        return next(iter(self.items(response)[0].values()), "")

    def page(self, prefix: str, after: str) -> Request:
        """Build a range request for the next page. Appending NUL gives the first key after
        ``after``, and appending DEL gives an upper bound for the keys with ``prefix``."""
        first_key = f"{after}\0" if after else prefix
        return _build_post(
            "range",
            key=_to_base64(first_key),
            range_end=_to_base64(f"{prefix}\x7f"),
            limit=PAGE_SIZE,
        )

    def items(self, response: Any) -> tuple[dict[str, str], bool]:
        pairs = ((entry["key"], entry.get("value", "")) for entry in response.get("kvs", ()))
        items = {base64.b64decode(k).decode(): base64.b64decode(v).decode() for k, v in pairs}
        return items, response.get("more", False)


def _build_post(operation: str, **body: object) -> Request:
    return "POST", f"/v3/kv/{operation}", json.dumps(body).encode()


def _to_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
