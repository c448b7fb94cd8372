"""Finds the nodes as a client of Cloud Map does, where there is no load balancer."""

from __future__ import annotations

import random
import socket
from collections.abc import Sequence
from pathlib import Path

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.connector import Connection

from awsstage.cloudmap.hosts import read_hosts


class Endpoints(AbstractResolver):
    """Resolves any host to the addresses of all ``names`` in the stage's DNS, in random order.
    aiohttp connects to the first that accepts, as a client with a list of endpoints does."""

    def __init__(self, hosts: Path, names: Sequence[str]) -> None:
        self._hosts, self._names = hosts, names

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        found = read_hosts(self._hosts, self._names)
        if not found:
            raise OSError(None, "no tasks are registered in Cloud Map")
        random.shuffle(found)
        return [
            ResolveResult(
                hostname=host, host=one, port=port, family=socket.AF_INET, proto=0, flags=0
            )
            for one in found
        ]

    async def close(self) -> None:
        """Nothing is open."""


class Response(aiohttp.ClientResponse):
    """Remembers the address that has answered."""

    peer: str | None = None

    async def start(self, connection: Connection) -> aiohttp.ClientResponse:
        if connection.transport and (name := connection.transport.get_extra_info("peername")):
            self.peer = name[0]
        return await super().start(connection)
