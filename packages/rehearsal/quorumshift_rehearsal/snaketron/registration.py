"""Maintains this node's row in the ``servers`` table: its registration, heartbeats and status.

A database outage doesn't affect the cluster. A node that has an ID keeps running, and retries.
"""

import asyncio
import contextlib
from functools import partial

from quorumshift_rehearsal.snaketron.blocking_calls import run_in_daemon_thread
from quorumshift_rehearsal.snaketron.directory import Directory
from quorumshift_rehearsal.snaketron.table import Table, Unreachable

HEARTBEAT_SECONDS = 5.0
_RETRY_PAUSE_SECONDS = 1.0
ACTIVE, DRAINING, OFFLINE = "active", "draining", "offline"


class Registration:
    """Keeps this node's row up to date. ``raft_id`` is ``None`` until the row has been inserted."""

    def __init__(self, table: Table, directory: Directory) -> None:
        self.raft_id: str | None = None
        self._table = table
        self._directory = directory
        self._status = ACTIVE
        self._wake = asyncio.Event()
        self._offline_written = asyncio.Event()

    async def keep(self) -> None:
        """Register and send heartbeats until the node is offline, or shuts down unregistered. Then
        wait until cancelled, because the task shuts down when any background job returns."""
        was_unreachable = False
        while not self._offline_written.is_set() and (self.raft_id or self._status == ACTIVE):
            self._wake.clear()
            try:
                await self._update_row()
            except Unreachable as error:
                if not was_unreachable:
                    print(f"registration: {error}; retrying", flush=True)
                was_unreachable, pause = True, _RETRY_PAUSE_SECONDS
            else:
                if was_unreachable:
                    print("registration: reconnected to the database", flush=True)
                was_unreachable, pause = False, HEARTBEAT_SECONDS
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._wake.wait()
        await asyncio.Event().wait()

    def drain(self) -> None:
        """Trigger an immediate heartbeat that sets the status to ``draining``."""
        self._status = DRAINING
        self._wake.set()

    async def leave(self, seconds: float) -> None:
        """Set the status to ``offline``, and wait up to ``seconds`` for it to be written.

        :meth:`keep` must be running, and writes the status after any heartbeat in progress.
        """
        self._status = OFFLINE
        self._wake.set()
        if self.raft_id is None:
            return
        try:
            async with asyncio.timeout(seconds):
                await self._offline_written.wait()
        except TimeoutError:
            print(f"registration: could not set the status to {OFFLINE!r}", flush=True)

    async def _update_row(self) -> None:
        """Register if necessary. Then write the offline status, or send a heartbeat and cache the
        rows that it returns."""
        if self.raft_id is None:
            self.raft_id = await run_in_daemon_thread(self._table.register)
            print(f"registered as server {self.raft_id}", flush=True)
        if self._status == OFFLINE:
            await run_in_daemon_thread(partial(self._table.mark, self.raft_id, OFFLINE))
            self._offline_written.set()
            return
        self._directory.take(
            await run_in_daemon_thread(partial(self._table.beat, self.raft_id, self._status))
        )
