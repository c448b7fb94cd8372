"""What was acknowledged must be there at the end: values, and how they are read back."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import sys
from collections.abc import Iterable
from typing import Any, Protocol, TypeVar

import aiohttp

from awsstage.core.limits import within_limit
from quorumshift_rehearsal.counting.protocols import KeyValues
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed


def value_of(key: str) -> str:
    """What is written to ``key``: anybody can tell a wrong value."""
    return hashlib.blake2b(key.encode(), digest_size=16).hexdigest()


class ReadBack:
    """Reads all keys that begin with ``prefix`` from the service at ``url``, page by page."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        url: str,
        prefix: str,
        protocol: KeyValues | None = None,
    ) -> None:
        self._session = session
        self._url = url
        self._prefix = prefix
        self._protocol = protocol or KeyValues()

    async def compare(self, acknowledged: Iterable[str], seconds: float) -> tuple[int, int]:
        """How many of these keys are missing or wrong, and how many could not be read within
        ``seconds``, because unknown is not the same as lost.

        A page that cannot be read is asked for again: this is the count, not the load.
        """
        missing = set(acknowledged)
        after, more = "", True
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                while more:
                    items, more = self._protocol.items(await self._page_at_last(after))
                    missing -= {key for key, value in items.items() if value == value_of(key)}
                    after = max(items, default=after)
        unreadable = sum(key > after for key in missing) if more else 0
        return len(missing) - unreadable, unreadable

    async def _page_at_last(self, after: str) -> Any:
        said = ""
        while True:
            try:
                return await self._page(after)
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                if said != (said := f"{type(error).__name__}: {error}"):
                    where = f"after {after}" if after else "from the start"
                    print(
                        f"could not read back the keys {where}: {said}", file=sys.stderr, flush=True
                    )
                await asyncio.sleep(0.1)

    async def _page(self, after: str) -> Any:
        method, path, body = self._protocol.page(self._prefix, after)
        async with self._session.request(method, self._url + path, data=body) as response:
            response.raise_for_status()
            return json.loads(await response.read())


# The last word of a child that counts: after it has read back what it was told is safe.


FINISH_SECONDS = 330.0
READ_BACK_SECONDS = 300.0
"""Some servers are read key by key. On a busy machine 4,000 keys took over a minute."""
HOPELESS_SECONDS = 2.0
"""To read back where no quorum answers: long enough to see that nobody does."""


class Counted(Protocol):
    """``acknowledged`` of something were read back; of ``unreadable`` ones nobody could tell."""

    @property
    def acknowledged(self) -> int:
        """How many."""

    @property
    def unreadable(self) -> int:
        """How many of them."""


S = TypeVar("S")
C = TypeVar("C", bound=Counted)


def final_count(child: Reporter[S, C], url: str, what: str, log: str, *, quorum: bool) -> C:
    """The child's result. ``what`` it counts, and whose ``log`` tells more: for the operator.

    Without a ``quorum`` that could answer, what cannot be read is counted as unreadable. With one
    it raises ``ReporterFailed``, as it does when the child died.
    """
    seconds = READ_BACK_SECONDS if quorum else HOPELESS_SECONDS
    result = child.finish(FINISH_SECONDS, str(seconds))
    if quorum and result.unreadable:
        raise ReporterFailed(
            f"could not read back {result.unreadable} of {result.acknowledged} acknowledged "
            f"{what} from {url} within {seconds:.0f} s; see {log} log"
        )
    return result
