"""Simulates Docker's bridge network by forwarding an instance's ports to one container.

python -m awsstage.ecs.tasks.bridge INSTANCE CONTAINER HOST_PORT:CONTAINER_PORT…
"""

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
    destination: tuple[str, int], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Forward one connection to the container's address and port, in both directions."""
    with contextlib.closing(writer), contextlib.suppress(OSError):
        inner_reader, inner_writer = await asyncio.open_connection(*destination)
        with contextlib.closing(inner_writer):
            await asyncio.gather(_copy(reader, inner_writer), _copy(inner_reader, writer))


async def _serve(instance_address: str, container_address: str, *pairs: str) -> None:
    """Forward each ``HOST_PORT:CONTAINER_PORT`` pair until the process is killed."""
    for host_port, _, container_port in (pair.partition(":") for pair in pairs):
        relay = functools.partial(_relay, (container_address, int(container_port)))
        await asyncio.start_server(relay, instance_address, int(host_port))
    print(flush=True)  # tells the parent process that the ports are open
    await asyncio.Event().wait()


if __name__ == "__main__":
    die_with_parent()
    asyncio.run(_serve(*sys.argv[1:]))
