"""Puts load on the user's own program, with the requests that ``[rehearsal]`` describes."""

import asyncio
import contextlib
import sys
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

import aiohttp

from awsstage.core.limits import within_limit
from quorumshift.config.sample_requests import fill_request
from quorumshift_rehearsal.counting.protocols import Request
from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.load.generator import Generator

_READERS = 16
_RETRY_SECONDS = 0.1


class OwnGenerator(Generator):
    """Sends ``rehearsal.write`` and ``rehearsal.read``. A value counts as present if a 2xx response
    contains it."""

    def _build_request(self, write: bool, key: str) -> Request:
        template = self._service.write if write else self._service.read
        method, path, body = fill_request(template, key, value_for_key(key))
        return method, path, body.encode() or None

    def _open(
        self, method: str, path: str, body: bytes | None, **options: Any
    ) -> contextlib.AbstractAsyncContextManager[aiohttp.ClientResponse]:
        """Follow no redirect, because clients of the load balancer can't reach a task directly."""
        headers = {"Content-Type": "application/json"} if body and body.startswith(b"{") else {}
        return super()._open(method, path, body, headers=headers, allow_redirects=False, **options)

    def _explain_bad_response(self, status: int, body: bytes, expected: str | None) -> str | None:
        problem = super()._explain_bad_response(status, body, None)
        if problem is None and expected and expected.encode() not in body:
            return f"{status}, but the response lacks the value that was written"
        return problem

    async def read_back(self, seconds: float) -> tuple[set[str], int]:
        """Read the acknowledged keys one by one, for at most ``seconds`` in total. Return the keys
        that were lost, and how many couldn't be read in time."""
        is_present: dict[str, bool] = {}

        async def read(keys: Iterator[str]) -> None:
            for key in keys:
                is_present[key] = await self._is_present(key)

        keys = iter(self.acknowledged)
        with contextlib.suppress(TimeoutError):
            async with within_limit(seconds):
                await asyncio.gather(*(read(keys) for _ in range(_READERS)))
        lost = {key for key, present in is_present.items() if not present}
        return lost, len(self.acknowledged) - len(is_present)

    async def _is_present(self, key: str) -> bool:
        """Retry until the response is 2xx or 404, because no other response proves a loss."""
        last_problem = ""
        while True:
            try:
                async with self._open(*self._build_request(False, key)) as response:
                    if response.status == HTTPStatus.NOT_FOUND:
                        return False
                    if HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
                        return value_for_key(key).encode() in await response.read()
                    problem = f"the status is {response.status}, not 2xx or 404"
            except (aiohttp.ClientError, OSError) as error:
                problem = f"{type(error).__name__}: {error}"
            if problem != last_problem:
                last_problem = problem
                print(f"could not read back {key}: {problem}", file=sys.stderr, flush=True)
            await asyncio.sleep(_RETRY_SECONDS)
