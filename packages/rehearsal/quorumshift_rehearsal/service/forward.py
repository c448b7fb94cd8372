"""Forwards reads and writes to the current etcd leader, with retries."""

import asyncio
import base64
import json
from dataclasses import dataclass
from typing import Any

from quorumshift.servers.etcd.launcher.client import Gateway, NoAnswer, View

RETRY_SECONDS = 8.0
"""A client is answered within this time, whatever happens to the cluster."""
FIRST_TRY_SECONDS = 4.0
"""The first attempt's timeout. This is a last resort: a failing attempt usually ends with an error
or a leader change. On a busy machine, responses are late rather than lost, and an early retry would
only add load."""
_FIRST_PAUSE_SECONDS = 0.005
_MAX_PAUSE_SECONDS = 0.1


class NotServed(Exception):
    """The cluster did not serve the request in time; the message reports the last refusal."""


@dataclass(frozen=True, slots=True)
class Page:
    """One page of keys and values in key order, and whether more follow."""

    items: dict[str, str]
    more: bool


class Store:
    """A client for the replicated key-value store.

    Any request may be sent more than once, which is harmless if each key has one writer. If two
    clients write different values to a key concurrently, a delayed attempt by the first may win.
    The service promises no order between them.
    """

    def __init__(self, gateway: Gateway, view: View) -> None:
        self._gateway = gateway
        self._view = view

    async def put(self, key: str, value: str) -> int:
        """Write, and return the cluster's revision. The write is then on a majority's disks."""
        response = await self._post_to_leader(
            "/v3/kv/put", {"key": _encode(key), "value": _encode(value)}
        )
        return int(response["header"]["revision"])

    async def get(self, key: str) -> str | None:
        """Return the key's value from a linearizable read, or ``None`` if it doesn't exist."""
        entries = (await self._post_to_leader("/v3/kv/range", {"key": _encode(key)})).get("kvs")
        return _decode(entries[0].get("value", "")) if entries else None

    async def page(self, prefix: str, after: str, limit: int) -> Page:
        """Return up to ``limit`` keys that start with ``prefix`` and sort after ``after``."""
        first = max(prefix, after + "\0") if after else prefix
        # The first key after the prefix: its last byte plus one (etcd's own clients do the same).
        end = prefix.encode()[:-1] + bytes([prefix.encode()[-1] + 1]) if prefix else b"\0"
        response = await self._post_to_leader(
            "/v3/kv/range",
            {
                "key": _encode(first or "\0"),
                "range_end": base64.b64encode(end).decode(),
                "limit": str(limit),
            },
        )
        items = {_decode(kv["key"]): _decode(kv.get("value", "")) for kv in response.get("kvs", ())}
        return Page(items, bool(response.get("more", False)))

    async def _post_to_leader(self, path: str, request: dict[str, str]) -> Any:
        """Send a request to the leader, and return its response. Retry after an error, a timeout or
        a leader change.

        Raises :class:`NotServed` after ``RETRY_SECONDS``, or ``Invalid`` for a malformed request.
        """
        body = json.dumps(request).encode()
        clock = asyncio.get_running_loop().time
        deadline = clock() + RETRY_SECONDS
        timeout, pause = FIRST_TRY_SECONDS, _FIRST_PAUSE_SECONDS
        last_error = "no member reports being the leader"
        while (remaining := deadline - clock()) > 0:
            leader = await self._view.find_leader(remaining)
            if leader is None:
                continue
            try:
                async with asyncio.timeout(min(timeout, deadline - clock())) as limit:
                    with leader.trying(limit):
                        return await self._gateway.post(leader.address, path, body)
            except TimeoutError:
                last_error = f"{leader.address} did not respond, or is no longer the leader"
                timeout *= 2
            except NoAnswer as error:
                last_error = str(error)
                self._view.doubt(leader)
                await asyncio.sleep(pause)
                pause = min(pause * 2, _MAX_PAUSE_SECONDS)
        raise NotServed(f"request timed out after {RETRY_SECONDS:.0f} s: {last_error}")


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decode(text: str) -> str:
    return base64.b64decode(text).decode(errors="replace")
