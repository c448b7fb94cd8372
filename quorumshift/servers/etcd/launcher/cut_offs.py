"""Takes access away again in restored data, before any client can reach it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import socket
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from quorumshift.domain.etcd_cut_offs import AccessRecord, list_changes
from quorumshift.servers.etcd.launcher.client import (
    HASTY_SECONDS,
    Declined,
    Gateway,
    Invalid,
    NoAnswer,
)

_CALL_SECONDS = 8.0
log = logging.getLogger(__name__)


class CutOffs:
    """Holds the record that ``recover`` sends just before a snapshot. ``connect`` takes a port, and
    returns a gateway that signs its requests as root."""

    def __init__(self, address: str, token_key: str, connect: Callable[[int], Gateway]) -> None:
        self._address = address
        self._token_key = token_key
        self._connect = connect
        self._record = AccessRecord()

    async def receive(self, request: Mapping[str, Any]) -> dict[str, object]:
        self._record = AccessRecord.parse(request)
        return {}

    async def apply(self, run_etcd: Callable[[int], Coroutine[Any, Any, int]]) -> None:
        """Start etcd on a port that no other launcher forwards to, and change its users. The caller
        stops it. ``recover`` checks the result, so a failure here doesn't prevent the restore."""
        record, self._record = self._record, AccessRecord()
        if not record.changes_a_restore:
            return
        with socket.create_server((self._address, 0)) as unused:
            port = unused.getsockname()[1]
        etcd = asyncio.create_task(run_etcd(port))
        with contextlib.closing(self._connect(port)) as gateway:
            while not etcd.done() and not await self._is_leading(gateway):
                await asyncio.sleep(HASTY_SECONDS)
            try:
                for path, body in list_changes(record, self._token_key):
                    with contextlib.suppress(Declined, Invalid):  # the snapshot may not need it
                        request = json.dumps(body).encode()
                        await gateway.call(
                            self._address, f"/v3/auth/{path}", request, _CALL_SECONDS
                        )
            except NoAnswer as error:
                log.error("cannot keep the deleted users out of the restored data: %s", error)
        etcd.cancel()

    async def _is_leading(self, gateway: Gateway) -> bool:
        with contextlib.suppress(NoAnswer):
            return (await gateway.status(self._address, _CALL_SECONDS)).leads
        return False
