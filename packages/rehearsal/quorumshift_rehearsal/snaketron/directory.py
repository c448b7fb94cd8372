"""A node's cache of the ``servers`` table, which maps between Raft IDs and addresses."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping

from quorumshift_rehearsal.snaketron.table import Row, Unreachable

_MIN_REFRESH_SECONDS = 0.5
"""The minimum time between two reads caused by cache misses."""
_TIMEOUT_SECONDS = 0.5
"""How long a caller waits for a read. A slower read continues in the background."""


class Directory:
    """Caches the rows from ``read``, which returns the oldest first or raises :class:`Unreachable`.

    New tasks can reuse addresses, so an address belongs to the newest row that has it.
    """

    def __init__(self, read: Callable[[], Awaitable[tuple[Row, ...]]]) -> None:
        self._read = read
        self._rows: dict[str, Row] = {}
        self._ids: dict[str, str] = {}
        self._refresh_task: asyncio.Task[None] | None = None
        self._last_refresh_at = float("-inf")
        self._read_error: Unreachable | None = None

    def take(self, rows: Iterable[Row]) -> None:
        """Replace the cache with rows that were just read."""
        self._rows = {row.raft_id: row for row in rows}
        self._ids = {row.address: row.raft_id for row in self._rows.values()}
        self._read_error = None

    @property
    def alive(self) -> tuple[Row, ...]:
        """The current servers that had a recent heartbeat at the last read."""
        return tuple(row for row in self._rows.values() if row.alive and self.is_current(row))

    def is_current(self, row: Row) -> bool:
        """Whether this is the newest server at its address."""
        return self._ids.get(row.address) == row.raft_id

    async def ids(self, addresses: Iterable[str]) -> Mapping[str, str]:
        """Map addresses to IDs, refreshing on a miss. Unknown addresses are left out."""
        wanted = set(addresses)
        if not wanted <= self._ids.keys():
            await self._refresh_if_due()
        return {address: self._ids[address] for address in wanted & self._ids.keys()}

    async def row(self, raft_id: str) -> Row | None:
        """Return the server with this ID, refreshing on a miss, or ``None`` if it's unknown."""
        if raft_id not in self._rows:
            await self._refresh_if_due()
        return self._rows.get(raft_id)

    async def sure_row(self, raft_id: str) -> Row | None:
        """Like :meth:`row`, but a miss raises :class:`Unreachable` if the last read failed."""
        row = await self.row(raft_id)
        if row is None and self._read_error is not None:
            raise self._read_error
        return row

    async def _refresh_if_due(self) -> None:
        """Start a read unless one is running or has just run, and wait briefly for it."""
        now = asyncio.get_running_loop().time()
        if self._refresh_task is None or (
            self._refresh_task.done() and now - self._last_refresh_at > _MIN_REFRESH_SECONDS
        ):
            self._last_refresh_at = now
            self._refresh_task = asyncio.create_task(self._refresh())
        _, pending = await asyncio.wait([self._refresh_task], timeout=_TIMEOUT_SECONDS)
        if pending:
            self._read_error = Unreachable("the servers table has not been read yet")

    async def _refresh(self) -> None:
        try:
            self.take(await self._read())
        except Unreachable as error:  # the next heartbeat prints it
            self._read_error = error
