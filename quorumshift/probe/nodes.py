"""Parses the node URLs that the user passes to ``quorumshift raft check``.

The optional *spare* node isn't a member yet. The check uses it to test membership changes.
"""

import contextlib
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import SplitResult, urlsplit

from quorumshift.adapters.connection import LOCALHOST, url_host
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.statuses import normalize_ip

_DEFAULT_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class Nodes:
    """The nodes' connection details, in the form that the server adapters need.

    ``addresses``: the members' IP addresses. An address includes a port if that differs from
    ``port``, or if several nodes share the IP address.
    ``spare``: the spare node's address in the same form, or empty if there is no spare node.
    ``spare_host``: ``localhost`` if the spare node's URL uses that name, and otherwise empty.
    ``port``: the port for addresses that don't include one.
    ``secure``: whether the nodes use TLS.
    ``name``: the host name to expect in their certificates, or empty to expect the IP address.
    """

    addresses: tuple[str, ...]
    spare: str
    spare_host: str
    port: int
    secure: bool
    name: str


def parse_nodes(urls: Sequence[str], spare: str) -> Nodes:
    """Parse the nodes' URLs. The spare node defaults to the first node's scheme and port. Raises
    ``InvalidRequest``."""
    parsed_urls = [_parse_url(text, "http") for text in urls]
    endpoints = [
        (_parse_ip_address(url), url.port or _DEFAULT_PORTS[url.scheme]) for url in parsed_urls
    ]
    scheme = parsed_urls[0].scheme
    _, port = endpoints[0]
    if spare:
        # The spare node may be a bare IP address, and IPv6 needs brackets in a URL.
        parsed_urls.append(_parse_url(url_host(spare) if normalize_ip(spare) else spare, scheme))
        # A member is added by its address alone, so the default port must be the spare node's.
        port = parsed_urls[-1].port or port
        endpoints.append((_parse_ip_address(parsed_urls[-1]), port))
    if any(url.scheme != scheme for url in parsed_urls):
        raise InvalidRequest("all node URLs must use the same scheme (http or https)")
    nodes_per_host = Counter(host for host, _ in set(endpoints))
    addresses = [
        host if nodes_per_host[host] == 1 and node_port == port else f"{url_host(host)}:{node_port}"
        for host, node_port in endpoints
    ]
    return Nodes(
        addresses=tuple(addresses[: len(urls)]),
        spare=addresses[-1] if spare else "",
        spare_host=_find_localhost_name(parsed_urls[len(urls) :]),
        port=port,
        secure=scheme == "https",
        name=_find_localhost_name(parsed_urls[: len(urls)]),
    )


def _find_localhost_name(urls: Sequence[SplitResult]) -> str:
    """Return ``localhost`` if there are URLs and all use that name, or else an empty string."""
    return "localhost" if {url.hostname for url in urls} == {"localhost"} else ""


def _parse_url(text: str, default_scheme: str) -> SplitResult:
    """Parse an HTTP or HTTPS URL that has no credentials or path. Raises ``InvalidRequest``."""
    if "@" in text:
        raise InvalidRequest(
            "node URLs can't contain credentials; pass the user and password with --secret-file"
        )
    with contextlib.suppress(ValueError):
        url = urlsplit(text if "//" in text else f"{default_scheme}://{text}")
        if url.scheme in _DEFAULT_PORTS and url.port != 0 and not url.path.strip("/"):
            return url
    raise InvalidRequest(f"{text!r} is not a valid node URL, such as http://10.0.0.1:8081")


def _parse_ip_address(url: SplitResult) -> str:
    """Return the URL's IP address in its short form, which is how member lists show it."""
    host = LOCALHOST if url.hostname == "localhost" else normalize_ip(url.hostname or "")
    if host is None:
        raise InvalidRequest(
            f"{url.geturl()!r}: the host must be localhost or an IP address, such as 10.0.0.1"
        )
    return host
