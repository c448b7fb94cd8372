"""Reads the rows of living servers, and refuses those that contradict themselves."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.ports.raft import Registered, Server


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the table ``servers``. Each field is the column of that name."""

    id: int
    ip_address: str
    grpc_port: int | None
    grpc_address: str | None
    status: str | None


def registered(rows: Iterable[Row], port: int) -> Registered:
    """Who is registered at which address. ``port``: where every node must answer.

    If two rows have the same address, the newer one counts. That is the row with the higher id: ids
    are given in order, and a node that starts again gets a new one.
    """
    newest: dict[str, Row] = {}
    unknown = []
    for row in sorted(rows, key=lambda row: row.id):
        address = _ip(row.ip_address)
        doubt = _doubt(row, address, port)
        if address is None or doubt is not None:
            unknown.append(f"server {row.id} of the table servers {doubt}")
            continue
        if (older := newest.get(address)) is not None:
            unknown.append(
                f"servers {older.id} and {row.id} of the table servers are both alive at "
                f"{address}; {row.id} counts, because it is newer. Wait 30 s until the last "
                f"heartbeat of {older.id} is too old, or end the process that still sends it"
            )
        newest[address] = row
    servers = (Server(str(row.id), address, row.status or "") for address, row in newest.items())
    return Registered(tuple(servers), tuple(unknown))


def _doubt(row: Row, address: str | None, port: int) -> str | None:
    """Why this row cannot be used, and what to do."""
    if address is None:
        seen = f"has the ip_address {row.ip_address!r}, which is not an IP address"
        return f"{seen}; correct or delete the row"
    if row.grpc_port != port:
        return (
            f"({address}) has the grpc_port {row.grpc_port}, but raft.port is {port}; "
            "correct one of them"
        )
    if row.grpc_address and not _agrees(row.grpc_address, address, port):
        return (
            f"has the ip_address {address}, but the grpc_address {row.grpc_address!r}, which is "
            "another place; restart the node so that it registers again, or correct the row"
        )
    return None


def _agrees(grpc_address: str, address: str, port: int) -> bool:
    """Whether ``[http://]host[:port]`` can mean this address and port. A host name can."""
    place = grpc_address.strip().rpartition("://")[2].rstrip("/")
    if _ip(place) is not None:  # without a port; an IPv6 address has colons too
        return _ip(place) == address
    host, colon, given = place.rpartition(":")
    if colon and given != str(port):
        return False
    ip = _ip((host if colon else place).strip("[]"))
    return ip is None or ip == address


def _ip(text: str) -> str | None:
    """The IP address in its usual form; ``None`` if the text is not one. ``inet`` writes an address
    as a network of one address, ``10.0.0.1/32``."""
    try:
        network = ipaddress.ip_network(text.strip())
    except ValueError:
        return None
    return network.network_address.compressed if network.num_addresses == 1 else None
