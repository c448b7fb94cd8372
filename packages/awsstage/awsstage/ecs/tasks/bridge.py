"""Docker's bridge: relays the ports of an instance to those of one container.

python -m awsstage.ecs.tasks.bridge INSTANCE CONTAINER HOST_PORT:CONTAINER_PORT…
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys

from awsstage.core.processes import die_with_parent


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    while data := await source.read(1 << 16):
        target.write(data)
        await target.drain()
    target.write_eof()


async def _relay(
    to: tuple[str, int], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        inner_reader, inner_writer = await asyncio.open_connection(*to)
        with contextlib.closing(inner_writer):
            await asyncio.gather(_copy(reader, inner_writer), _copy(inner_reader, writer))


async def _serve(instance: str, container: str, *pairs: str) -> None:
    for outer, _, inner in (pair.partition(":") for pair in pairs):
        relay = functools.partial(_relay, (container, int(inner)))
        await asyncio.start_server(relay, instance, int(outer))
    print(flush=True)  # the container may start
    await asyncio.Event().wait()


if __name__ == "__main__":
    die_with_parent()
    asyncio.run(_serve(*sys.argv[1:]))
