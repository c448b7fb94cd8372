"""Puts load on an unmodified server through its usual client."""

import asyncio
import contextlib
import random
import sys
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from awsstage.cloudmap.hosts import read_hosts
from awsstage.core.limits import within_limit
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.load.generator import TIMEOUT_SECONDS, Generator
from quorumshift_rehearsal.stock import stock_server
from quorumshift_rehearsal.stock.base import Store

_READERS = 8


class StockGenerator(Generator):
    """A load generator that uses the server's own client library instead of plain HTTP."""

    _store: Store
    _mismatched_keys: set[str]
    """Keys for which a read returned the wrong value. They count as lost even if other nodes have
    them."""

    async def connect(self) -> None:
        """Connect the server's client."""
        service, hosts = self._service, self._service.hosts
        assert hosts is not None

        def addresses() -> list[str]:
            resolved = read_hosts(hosts, service.names)
            return random.sample(resolved, len(resolved))

        self._mismatched_keys = set()
        self._store = await stock_server(service.protocol).connect(hosts.parent, addresses)

    async def _send(self, write: bool, key: str) -> tuple[str | None, str | None]:
        """Write or read a key. Return the version that served it and an error message, if any."""
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                if write:
                    address = await self._store.put(key, value_for_key(key))
                    return self._version(address) or self._common_version(), None
                value = await self._store.get(key)
        except TimeoutError:
            problem = f"no response within {TIMEOUT_SECONDS:.0f} s"
        except Exception as error:  # noqa: BLE001 # each client has errors of its own
            problem = f"{type(error).__name__}: {error}"
        else:
            if value == value_for_key(key):
                return self._common_version(), None
            self._mismatched_keys.add(key)
            problem = f"the value is wrong: {value!r}"
        return None, f"{'write' if write else 'read'}: {problem}"

    def _common_version(self) -> str | None:
        """Return the version that all tasks run, or ``None`` if they differ."""
        instances = self._service.instances
        digests = set(read_instances(instances).values()) if instances else set()
        if len(digests) != 1:
            return None
        return "1" if digests == {self._service.first} else "2"

    async def read_back(self, seconds: float) -> tuple[set[str], int]:
        """Read every acknowledged key, retrying for at most ``seconds`` in total. Return the keys
        that were lost, and how many couldn't be read in time."""
        values: dict[str, str | None] = {}

        async def retry_forever(
            description: str, call: Callable[..., Awaitable[Any]], *arguments: str
        ) -> Any:
            while True:
                try:
                    return await call(*arguments)
                except Exception as error:  # noqa: BLE001 # each client has errors of its own
                    print(f"could not read back {description}: {error!r}", file=sys.stderr)
                    await asyncio.sleep(0.5)

        def get(key: str) -> Awaitable[str | None]:
            return asyncio.wait_for(self._store.get(key), TIMEOUT_SECONDS)

        async def read(keys: Iterator[str]) -> None:
            for key in keys:
                values[key] = await retry_forever(key, get, key)

        keys = iter(self.acknowledged)
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                await retry_forever("the store", self._store.rewind)
                await asyncio.gather(*(read(keys) for _ in range(_READERS)))
                await self._store.close()
        lost = self._mismatched_keys | {
            key for key, value in values.items() if value != value_for_key(key)
        }
        return lost, len(set(self.acknowledged) - values.keys() - lost)
