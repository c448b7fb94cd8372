"""The launcher's client beside servers that are no etcd."""

from __future__ import annotations

import asyncio

import pytest

from quorumshift.launcher import wire
from quorumshift.servers.etcd.launcher.client import Gateway, NoAnswer


@pytest.mark.parametrize(
    "answer",
    [
        wire.json_response(200, {}),
        wire.json_response(200, []),
        wire.json_response(400, {"code": 3, "error": "no"}),
        b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
        b"SSH-2.0-OpenSSH\r\n",
    ],
)
@pytest.mark.parametrize("call", [Gateway.status, Gateway.members])
def test_a_strange_answer_is_no_answer(call, answer):
    async def stranger(reader, writer):
        await wire.read_body(await wire.read_head(reader), reader, 100)
        writer.write(answer)

    async def ask():
        async with await wire.serve("127.0.0.1", 0, stranger) as server:
            await call(Gateway(server.sockets[0].getsockname()[1]), "127.0.0.1", 60)

    with pytest.raises(NoAnswer):
        asyncio.run(ask())
