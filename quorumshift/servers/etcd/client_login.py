"""Tries an application's secret at the members, for ``doctor``."""

import ssl
from collections.abc import Mapping, Sequence

from quorumshift.adapters import http
from quorumshift.adapters.access import Access, NodeCredentials, build_tls_context
from quorumshift.adapters.connection import CallFailed, Security

_SECONDS = 3.0


def try_client_secret(
    secret: Mapping[str, str], addresses: Sequence[str], port: int, access: Access
) -> str | None:
    """Return what's wrong with the secret, an empty string if nothing is, or ``None`` if no member
    could tell. ``access`` is our own, which shows whether a failure is the secret's fault."""
    access.refresh()
    try:
        tls = build_tls_context(NodeCredentials(secret["ca"], secret["certificate"], secret["key"]))
    except ssl.SSLError:
        return "its ca, certificate and key are not matching PEM text"
    login = {"name": secret["username"], "password": secret["password"]}
    for address in addresses:
        try:
            response = http.post(
                address, port, "/v3/auth/authenticate", login, _SECONDS, access.security
            )
        except CallFailed:
            continue
        if "authentication failed" in response.message:
            return f"etcd rejects the password of {login['name']}, or doesn't have that user"
        if response.ok:
            return _try_handshake(address, port, Security(tls))
    return None


def _try_handshake(address: str, port: int, security: Security) -> str:
    try:
        with http.request(address, port, "/version", {}, _SECONDS, security, method="GET"):
            return ""
    except CallFailed as error:
        return f"its certificates don't work with {address} ({error})"
