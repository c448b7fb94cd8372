"""Tests how the load balancer's TCP listener forwards a connection."""

import asyncio
from typing import Any

from awsstage.elb.balancer import state
from awsstage.elb.balancer.groups import HEALTHY, Group, Target
from awsstage.elb.balancer.streams import Stream


class SlowTarget(Target):
    """Connects only after the client has sent everything."""

    async def connect(self, source: str) -> Any:
        await asyncio.sleep(0.05)
        return await super().connect(source)


async def echo_in_upper_case(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write((await reader.read()).upper())
    writer.close()


def test_data_sent_before_the_target_is_connected_still_reaches_the_target() -> None:
    async def exchange() -> bytes:
        async with await asyncio.start_server(echo_in_upper_case, "127.0.0.1") as server:
            spec: Any = None
            group = Group(spec, "127.0.0.1", 1.0, print)
            target = SlowTarget(group, state.Target(*server.sockets[0].getsockname(), 1))
            target.health, group._ready = HEALTHY, [target]
            loop = asyncio.get_running_loop()
            async with await loop.create_server(lambda: Stream(group), "127.0.0.1") as listener:
                reader, writer = await asyncio.open_connection(*listener.sockets[0].getsockname())
                writer.write(b"early")
                writer.write_eof()
                answer = await asyncio.wait_for(reader.read(), 5)
                writer.close()
                return answer

    assert asyncio.run(exchange()) == b"EARLY"
