"""Tests the gRPC calls that the sample SnakeTron server makes to its peers."""

import asyncio
import socket
from unittest import mock

import pytest

from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.snaketron import peers
from quorumshift_rehearsal.snaketron.table import Row


def test_timed_out_peer_call_does_not_break_a_later_asyncio_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A broken timeout would make the node exit a few seconds after such a call."""
    monkeypatch.setattr(peers, "_CHANGE_SECONDS", 0.1)

    async def ask(port: int) -> None:
        client = peers.Peers(mock.Mock())
        row = Row("1", "127.0.0.1", f"127.0.0.1:{port}", alive=True)
        reply = pb.JoinAsLearnerResponse
        with pytest.raises(peers.NoPeer, match="Deadline exceeded"):
            await client.change(row, "RequestJoinAsLearner", pb.JoinAsLearnerRequest(), reply)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await asyncio.Event().wait()
        client.close()

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(ask(silent.getsockname()[1]))
