"""Reads acknowledged writes back at the end of a run, to check that none was lost."""

import asyncio
import contextlib
import hashlib
import json
import sys
from collections.abc import Iterable
from typing import Any, Protocol

import aiohttp

from awsstage.core.limits import within_limit
from quorumshift_rehearsal.counting.protocols import KeyValueProtocol
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed


def value_for_key(key: str) -> str:
    """Return the value to write to ``key``. It's a hash of the key, so any reader can verify it."""
    return hashlib.blake2b(key.encode(), digest_size=16).hexdigest()


class ReadBack:
    """Reads all keys that begin with ``prefix`` from the service at ``url``, page by page."""

    def __init__(
        self,
        session: aiohttp.ClientSession,
        url: str,
        prefix: str,
        protocol: KeyValueProtocol | None = None,
    ) -> None:
        self._session = session
        self._url = url
        self._prefix = prefix
        self._protocol = protocol or KeyValueProtocol()

    async def compare(self, acknowledged: Iterable[str], seconds: float) -> tuple[set[str], int]:
        """Read the acknowledged keys back, and return the lost keys and how many are unreadable.

        A key is lost if it's missing or has the wrong value. It's unreadable if its page couldn't
        be fetched within ``seconds``, which doesn't prove a loss. Unlike the load's requests, these
        reads are retried.
        """
        missing = set(acknowledged)
        after, more = "", True
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                while more:
                    items, more = self._protocol.items(await self._fetch_page_with_retries(after))
                    missing -= {key for key, value in items.items() if value == value_for_key(key)}
                    after = max(items, default=after)
        unreadable = {key for key in missing if more and key > after}
        return missing - unreadable, len(unreadable)

    async def _fetch_page_with_retries(self, after: str) -> Any:
        """Retry until the page is fetched. Log each error that differs from the previous one."""
        last_error = ""
        while True:
            try:
                return await self._fetch_page(after)
            except (aiohttp.ClientError, OSError, TimeoutError) as error:
                message = f"{type(error).__name__}: {error}"
                if message != last_error:
                    last_error = message
                    where = f"after {after}" if after else "from the start"
                    print(
                        f"could not read back the keys {where}: {last_error}",
                        file=sys.stderr,
                        flush=True,
                    )
                await asyncio.sleep(0.1)

    async def _fetch_page(self, after: str) -> Any:
        method, path, body = self._protocol.page(self._prefix, after)
        async with self._session.request(method, self._url + path, data=body) as response:
            response.raise_for_status()
            return json.loads(await response.read())


# Collecting the final result from the load generator's or the players' process.


FINISH_SECONDS = 330.0
READ_BACK_SECONDS = 300.0
"""Some servers are read key by key. On a busy machine 4,000 keys took over a minute."""
NO_QUORUM_READ_BACK_SECONDS = 2.0
"""The timeout without a quorum, which is just long enough to confirm that no node responds."""


class ReadBackCounts(Protocol):
    """The counts that the load generator's and the players' results have in common."""

    @property
    def acknowledged(self) -> int:
        """The number of writes that the service acknowledged."""

    @property
    def unreadable(self) -> int:
        """The number of acknowledged writes that couldn't be checked in time."""


def collect_final_result[S, C: ReadBackCounts](
    child: Reporter[S, C], url: str, noun: str, log_owner: str, *details: str, quorum: bool
) -> C:
    """Ask the child process to stop and read its writes back, and return its result.

    Raises ``ReporterFailed`` if the child died, or if writes are unreadable even though the cluster
    has a ``quorum``. ``noun`` (such as "writes") and ``log_owner`` are used in that error's
    message. ``details`` are further arguments for the child's ``finish`` command.
    """
    seconds = READ_BACK_SECONDS if quorum else NO_QUORUM_READ_BACK_SECONDS
    result = child.finish(FINISH_SECONDS, str(seconds), *details)
    if quorum and result.unreadable:
        raise ReporterFailed(
            f"could not read back {result.unreadable} of {result.acknowledged} acknowledged "
            f"{noun} from {url} within {seconds:.0f} s; see {log_owner} log"
        )
    return result
