"""Reads the certificates that the nodes and the Lambda functions use with each other.

The functions have no library for certificates, so this uses two private parts of ``ssl``. Python
3.13 has made the first one public.
"""

import contextlib
import ssl
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.adapters.access import Access, build_tls_context
from quorumshift.adapters.connection import (
    CallFailed,
    Security,
    Untrusted,
    connect,
    endpoint,
    in_parallel,
)
from quorumshift.domain.cluster.credentials import CertificateExpiry

_TIMEOUT_SECONDS = 2.0
Certificate = Mapping[str, Any]
"""In the form of ``SSLSocket.getpeercert``."""


@dataclass(frozen=True, slots=True)
class NodeCertificates:
    """Implements ``ports.raft.Certificates``. ``port`` is the nodes' TLS port."""

    access: Access
    port: int

    def list_expiries(self, addresses: Sequence[str]) -> Iterator[CertificateExpiry]:
        """See ``ports.raft.Certificates``."""
        self.access.refresh()
        chains = dict(zip(addresses, in_parallel(self._fetch_chain, addresses), strict=True))
        for address, chain in chains.items():
            for certificate in chain[1:]:
                yield _describe(f"The CA certificate {_name(certificate)}", certificate)
            for certificate in chain[:1]:
                yield _describe(f"The certificate of {address}", certificate)
        known = self.access.known
        if known.ca and not any(chains.values()):  # the CA may be why no node can be verified
            authorities = build_tls_context(replace(known, previous=None)).get_ca_certs()
            label = 'The last CA certificate in "ca" of raft.secret'
            expiries = [_describe(label, certificate) for certificate in authorities]
            yield from sorted(expiries, key=lambda expiry: expiry.at)[-1:]
        if known.certificate:
            yield _describe("The client certificate in raft.secret", _decode(known.certificate))

    def find_node_of_previous_ca(self, addresses: Sequence[str]) -> str:
        """See ``ports.raft.Certificates``."""
        self.access.refresh()
        known = self.access.known
        if known.previous is None or known.previous.ca == known.ca:
            return ""
        tls = build_tls_context(replace(known, previous=None))
        tls.check_hostname = False  # any observation checks the names

        def is_signed_by_previous_ca(address: str) -> bool:
            try:
                self._connect(address, Security(tls)).close()
            except CallFailed as error:
                return isinstance(error, Untrusted) and bool(self._fetch_chain(address))
            return False

        results = zip(addresses, in_parallel(is_signed_by_previous_ca, addresses), strict=True)
        return next((address for address, is_previous in results if is_previous), "")

    def _fetch_chain(self, address: str) -> list[Certificate]:
        """Return the node's certificate and then its CAs', or nothing if it can't be verified."""
        with contextlib.suppress(CallFailed), self._connect(address, self.access.security) as tls:
            return [certificate.get_info() for certificate in tls._sslobj.get_verified_chain()]
        return []

    def _connect(self, address: str, security: Security) -> Any:
        host, port = endpoint(address, self.port)
        try:
            return connect(host, port, _TIMEOUT_SECONDS, security)
        except CallFailed as error:
            if getattr(error.cause, "reason", "") != "WRONG_VERSION_NUMBER":
                raise
        # NATS sends one line of plain text before the handshake.
        return connect(host, port, _TIMEOUT_SECONDS, security, after_greeting=True)


def _decode(pem: str) -> Certificate:
    """Return the first certificate in this text."""
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(pem)
        file.flush()
        private_ssl: Any = vars(ssl)["_ssl"]
        return dict(private_ssl._test_decode_cert(file.name))


def _describe(label: str, certificate: Certificate) -> CertificateExpiry:
    return CertificateExpiry(label, ssl.cert_time_to_seconds(certificate["notAfter"]))


def _name(certificate: Certificate) -> str:
    return repr(", ".join(value for part in certificate["subject"] for _, value in part))
