"""Calls the JetStream API that backs up and restores streams, which nats-py doesn't wrap.

The subjects and error codes are from nats-server's ``jetstream_api.go`` and ``errors.json``.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from nats.aio.client import Client
from nats.aio.msg import Msg

from quorumshift_guard.servers.nats.replies import Json

MANIFEST = "streams.json"
"""The last file in a snapshot's ZIP archive. It lists each account's streams, in the order in which
they were saved."""
OMITTED = "omitted.json"
"""Lists the ``ACCOUNT/STREAM`` names that the server couldn't save, if there are any."""
REPLY_SECONDS = 30.0


class ApiError(Exception):
    """JetStream refused a request, or sent an incomplete reply."""

    def __init__(self, text: str, code: int = 0) -> None:
        super().__init__(text)
        self.code = code


async def call(connection: Client, operation: str, body: Json | None = None) -> dict[str, Any]:
    """Send a request such as ``STREAM.INFO.orders``, and return the reply. Raises ``ApiError``."""
    payload = json.dumps(body).encode() if body else b""
    reply = await connection.request(f"$JS.API.{operation}", payload, REPLY_SECONDS)
    return parse_reply(reply, operation)


def parse_reply(reply: Msg, operation: str) -> dict[str, Any]:
    """Return a reply's JSON, or raise ``ApiError`` if it reports a failure."""
    values = dict(json.loads(reply.data or b"{}"))
    if error := values.get("error"):
        raise ApiError(f"{operation} failed: {error.get('description')}", error.get("err_code", 0))
    return values


async def list_streams(connection: Client, *, skips_offline: bool = False) -> dict[str, Json]:
    """Return the configuration and state of all of the account's streams, by name. With
    ``skips_offline``, a stream that doesn't respond has an empty entry and is no error."""
    streams, offline = await _list_all(connection, "STREAM.LIST", "streams", skips_offline)
    return {one["config"]["name"]: one for one in streams} | {name: {} for name in offline}


async def list_consumers(connection: Client, stream: str) -> dict[str, Json]:
    """Return the configuration and position of all of a stream's durable consumers, by name."""
    consumers, _ = await _list_all(connection, f"CONSUMER.LIST.{stream}", "consumers")
    return {one["name"]: one for one in consumers if one["config"].get("durable_name")}


async def _list_all(
    connection: Client, operation: str, key: str, skips_offline: bool = False
) -> tuple[list[Json], list[str]]:
    """Read every page of a list, and return its entries and the names that didn't respond."""
    page = await call(connection, operation)
    pages, total = [page], page["total"]
    for offset in range(page["limit"], total, page["limit"] or 1):
        pages.append(await call(connection, operation, {"offset": offset}))
    if any(page["total"] != total for page in pages):  # entries have moved between the pages
        raise ApiError(f"{key} were created or deleted while they were being listed")
    offline = [name for page in pages for name in page.get("missing") or ()]
    if offline and not skips_offline:
        raise ApiError(f"these {key} are offline or have no leader: {', '.join(offline)}")
    return [entry for page in pages for entry in page[key] or ()], offline


def list_origins(config: Json) -> list[str]:
    """Return the names of the account's streams that this one mirrors or sources."""
    origins = filter(None, (config.get("mirror"), *(config.get("sources") or ())))
    return [origin["name"] for origin in origins if not origin.get("external")]


def sort_origins_first(streams: Mapping[str, Json]) -> list[str]:
    """Order the streams so that each follows those that it copies from. Sources may form a cycle,
    which ``graphlib`` would reject."""
    ordered: list[str] = []
    unvisited = dict(streams)

    def visit(names: Iterable[str]) -> None:
        for name in names:
            if stream := unvisited.pop(name, None):
                visit(list_origins(stream["config"]))
                ordered.append(name)

    visit(streams)
    return ordered
