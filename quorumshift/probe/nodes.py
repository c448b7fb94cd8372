"""Reads the nodes that ``quorumshift raft check`` is given."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import SplitResult, urlsplit

from quorumshift.adapters.connection import LOCALHOST, url_host
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.statuses import ip_address

_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class Nodes:
    """The nodes, as the adapters take them.

    ``addresses``: of the members. One has its own port if that is not ``port``, or if it shares its
    address with another node.
    ``spare``: the same for the spare node; empty: there is none.
    ``spare_host``: ``localhost``, if the spare node was given so; otherwise empty.
    ``port``: of the nodes without one of their own.
    ``secure``: whether they speak TLS.
    ``name``: what their certificates must name; empty: the address.
    """

    addresses: tuple[str, ...]
    spare: str
    spare_host: str
    port: int
    secure: bool
    name: str


def read_nodes(urls: Sequence[str], spare: str) -> Nodes:
    """Parse the nodes' URLs. The spare node defaults to the first node's scheme and port. Raises
    ``InvalidRequest``."""
    given = [_url(text, "http") for text in urls]
    places = [(_host(url), url.port or _PORTS[url.scheme]) for url in given]
    scheme, port = given[0].scheme, places[0][1]
    if spare:
        given.append(_url(url_host(spare) if ip_address(spare) else spare, scheme))
        # An admission names only an address, so the common port is the spare node's.
        port = given[-1].port or port
        places.append((_host(given[-1]), port))
    if any(url.scheme != scheme for url in given):
        raise InvalidRequest("all node URLs must use the same scheme (http or https)")
    at_host = Counter(host for host, _ in set(places))
    addresses = [
        host if (at_host[host], own) == (1, port) else f"{url_host(host)}:{own}"
        for host, own in places
    ]
    return Nodes(
        addresses=tuple(addresses[: len(urls)]),
        spare=addresses[-1] if spare else "",
        spare_host=_local_name(given[len(urls) :]),
        port=port,
        secure=scheme == "https",
        name=_local_name(given[: len(urls)]),
    )


def _local_name(urls: Sequence[SplitResult]) -> str:
    return "localhost" if {url.hostname for url in urls} == {"localhost"} else ""


def _url(text: str, scheme: str) -> SplitResult:
    if "@" in text:
        raise InvalidRequest(
            "node URLs can't contain credentials; pass the user and password with --secret-file"
        )
    with contextlib.suppress(ValueError):
        url = urlsplit(text if "//" in text else f"{scheme}://{text}")
        if url.scheme in _PORTS and url.port != 0 and not url.path.strip("/"):
            return url
    raise InvalidRequest(f"{text!r} is not a valid node URL, such as http://10.0.0.1:8081")


def _host(url: SplitResult) -> str:
    """The IP address in its short form, as nodes list it."""
    host = LOCALHOST if url.hostname == "localhost" else ip_address(url.hostname or "")
    if host is None:
        raise InvalidRequest(
            f"{url.geturl()!r}: the host must be localhost or an IP address, such as 10.0.0.1"
        )
    return host
