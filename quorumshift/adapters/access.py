"""Loads and caches the TLS settings and credentials for requests to the nodes."""

import contextlib
import ssl
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any, NoReturn

from quorumshift.adapters.connection import (
    PLAIN,
    Security,
    accept_patterns,
    build_private_ca_context,
    is_pattern,
)
from quorumshift.domain.errors import MissingResource, Transient

_CACHE_SECONDS = 300.0
"""How long the secret is cached."""
_RETRY_SECONDS = 60.0
"""How long the cached secret is kept after a failed read."""


@dataclass(frozen=True, slots=True)
class NodeCredentials:
    """The nodes' client credentials. Certificates and key are PEM text; an empty field
    is unused.

    ``ca``: the CAs that sign the nodes' certificates, by default the system's CAs.
    ``certificate``, ``key``: the client's own.
    ``username``, ``password``: of a user who may change the members.
    ``token``: a bearer token.
    ``token_key``: signs etcd's tokens. Only the secret that ``raft.secure`` creates has one.
    ``previous``: the secret's version before this one. While a deployment rotates the password or
    the CA, some nodes still use the previous version.
    """

    ca: str = ""
    certificate: str = ""
    key: str = field(default="", repr=False)
    username: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    token_key: str = field(default="", repr=False, kw_only=True)
    previous: NodeCredentials | None = field(default=None, repr=False)

    @property
    def logins(self) -> tuple[NodeCredentials, ...]:
        """The credentials to try: the current ones, then the previous ones if their username,
        password or token differs."""
        old = self.previous
        login = (old.username, old.password, old.token) if old else ()
        differs = any(login) and login != (self.username, self.password, self.token)
        return (self, old) if old and differs else (self,)


_KEYS = tuple(
    attribute.name for attribute in fields(NodeCredentials) if attribute.name != "previous"
)
_PAIRS = (("certificate", "key"), ("username", "password"))
SECRET_CONTENT = f"one or more of the keys {', '.join(_KEYS[:-1])}"


def read_credentials(
    values: Mapping[str, Any], refuse: Callable[[str, str], NoReturn]
) -> NodeCredentials:
    """Parse the nodes' secret. If it's invalid, call ``refuse`` with the problem and the fix, which
    never contain a secret value."""
    credentials = {key: values[key] for key in _KEYS if values.get(key) is not None}
    for key, value in credentials.items():
        if not isinstance(value, str):
            refuse(f"has a non-string value for {key}", "put the value in quotes")
    if not any(credentials.values()):
        refuse("has none of the expected keys", f"add {SECRET_CONTENT}")
    for pair in _PAIRS:
        present = [key for key in pair if credentials.get(key)]
        if len(present) == 1:
            (missing,) = set(pair) - set(present)
            refuse(f"has {present[0]} but no {missing}", f"add {missing}, or remove both")
    return NodeCredentials(**credentials)


class Access:
    """Caches the credentials for one service's nodes.

    ``known``: the credentials that were last read from the secret.
    ``security``: the TLS context and token built from them. A client that signs in stores its token
    here.
    """

    def __init__(
        self,
        credentials: Callable[[], NodeCredentials] = NodeCredentials,
        *,
        tls: bool = False,
        name: str = "",
    ) -> None:
        """``credentials`` reads the secret, and is called every few minutes. With ``tls``, the
        nodes' certificates must match ``name``, or their addresses if ``name`` is empty."""
        self.speaks_tls = tls
        self.known = NodeCredentials()
        self.security = PLAIN
        self._read = credentials
        self._name = name
        self._fresh_until = 0.0
        self._has_failed = False

    def expect_rotation(self) -> None:
        """Expire the cache, because the secret may have changed. If AWS failed to return it a
        moment ago, another attempt would only delay the caller."""
        if not self._has_failed:
            self._fresh_until = min(self._fresh_until, time.monotonic())

    def refresh(self, ahead: float = 0.0) -> None:
        """Read the credentials, unless they stay cached for ``ahead`` more seconds.

        Raises ``MissingResource`` if they cannot be used. Raises ``Transient`` if AWS does not
        answer, but only if nothing is cached: nodes must be observed during an AWS outage.
        """
        now = time.monotonic()
        if now + ahead < self._fresh_until:
            return
        try:
            credentials = self._read()
        except Transient:
            if not self._fresh_until:  # the secret was never loaded
                raise
            self._fresh_until, self._has_failed = now + ahead + _RETRY_SECONDS, True
            return
        self._has_failed = False
        if credentials != self.known or not self._fresh_until:
            try:
                tls = build_tls_context(credentials) if self.speaks_tls else None
            except ssl.SSLError as error:
                reason = error.reason or str(error)
                raise MissingResource(
                    f"cannot load the certificates in raft.secret ({reason}). The ca, certificate "
                    "and key values must be PEM text, including the BEGIN and END lines, and the "
                    "key must not have a passphrase"
                ) from None
            if tls and is_pattern(self._name):
                accept_patterns(tls, self._name)
            # The current token, then any previous one as ``Security.old_token``.
            tokens = (
                f"Bearer {login.token}" if login.token else "" for login in credentials.logins
            )
            self.known, self.security = credentials, Security(tls, self._name, *tokens)
        self._fresh_until = time.monotonic() + _CACHE_SECONDS


def build_tls_context(credentials: NodeCredentials) -> ssl.SSLContext:
    """Build the TLS context, with the client certificate if there is one. Raises
    ``ssl.SSLError`` if the certificates cannot be used."""
    tls = build_private_ca_context(cadata=_replace_non_ascii(credentials.ca) or None)
    if credentials.previous and credentials.previous.ca:
        with contextlib.suppress(ssl.SSLError, ValueError):  # the old CA may have been invalid
            tls.load_verify_locations(cadata=_replace_non_ascii(credentials.previous.ca))
    if credentials.certificate:
        # Python reads a key only from a file. This one has no name, so it can't be left behind.
        with tempfile.TemporaryFile(buffering=0) as file:
            file.write(f"{credentials.certificate}\n{credentials.key}\n".encode())
            # Without a password, OpenSSL would ask for one at the terminal.
            tls.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")
    return tls


def _replace_non_ascii(bundle: str) -> str:
    """Make a CA bundle ASCII, as Python requires. Its comments may have other characters."""
    return bundle.encode("ascii", "replace").decode()
