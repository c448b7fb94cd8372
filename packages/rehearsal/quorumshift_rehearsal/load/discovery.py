"""Finds the nodes through Cloud Map, for services that have no load balancer."""

import random
import socket
from collections.abc import Sequence
from pathlib import Path

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.connector import Connection

from awsstage.cloudmap.hosts import read_hosts


class CloudMapResolver(AbstractResolver):
    """Resolves any host to the addresses of all ``names`` in the simulator's DNS, in random order.

    aiohttp uses the first address that accepts a connection, like a client with a list of
    endpoints.
    """

    def __init__(self, hosts: Path, names: Sequence[str]) -> None:
        self._hosts, self._names = hosts, names

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        addresses = read_hosts(self._hosts, self._names)
        if not addresses:
            raise OSError(None, "no tasks are registered in Cloud Map")
        random.shuffle(addresses)
        return [
            ResolveResult(
                hostname=host, host=address, port=port, family=socket.AF_INET, proto=0, flags=0
            )
            for address in addresses
        ]

    async def close(self) -> None:
        """Do nothing, because this resolver holds no resources."""


class ResponseWithPeer(aiohttp.ClientResponse):
    """A response that records the server's IP address in ``peer``."""

    peer: str | None = None

    async def start(self, connection: Connection) -> aiohttp.ClientResponse:
        if connection.transport and (peer_name := connection.transport.get_extra_info("peername")):
            self.peer = peer_name[0]
        return await super().start(connection)
