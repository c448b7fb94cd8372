"""Tests the frames that the launcher adds to a gRPC connection."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from quorumshift.servers.etcd.launcher.proxy import Relay

ETCDS_GOAWAY = b"\0\0\x08\x07\0\0\0\0\0" + (1).to_bytes(4) + bytes(4)


@pytest.mark.parametrize("from_etcd", [b"", ETCDS_GOAWAY], ids=["ours", "etcd's"])
def test_a_client_gets_no_goaway_after_another(from_etcd):
    """A later one with a higher stream ID makes grpc-go drop the connection."""
    client = Mock(drain=AsyncMock())

    async def run():
        relay, etcd = Relay(client), asyncio.StreamReader()
        etcd.feed_data(from_etcd)
        etcd.feed_eof()
        with pytest.raises(EOFError):
            await relay.answers(etcd)
        relay.send_away()
        relay.send_away()

    asyncio.run(run())
    assert [call.args[0][3] for call in client.write.call_args_list] == [7]
