"""Sends requests to a service's etcd nodes, with TLS and a user where these are required.

With authentication on, etcd refuses a request without a user, or with an old token, before it does
anything. Then we sign in, and send the request again. Signing in needs a quorum, so
nobody signs in before etcd asks for it.

From 3.5.28 on even a status needs a user. A learner signs nobody in, and knows only tokens that
were issued after it was admitted: they reach it through the log, and are in no snapshot. So we
sign in again at a voter for it.

A token includes the Raft index at which it was issued, and a member holds a request back until its
log reaches that index (``isValidSimpleToken`` in ``server/auth/simple_token.go``). A restored
cluster counts from the start, so it never answers a token from before the restore. A timeout of a
request that needs no quorum is therefore a reason to sign in, too.
"""

from __future__ import annotations

import base64
import contextlib
import copy
import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters import http as json_http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import NoReply, NotSent, Security, TimedOut, speaks_http2
from quorumshift.adapters.http import ConnectionPool, JsonResponse
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.snapshots.integrity import HASH_BYTES, SnapshotHash
from quorumshift.domain.snapshots.memory import TIMEOUT_ADVICE

_NO_USER = "user name is empty"
_DENIED = ("permission denied", "user name not found")
"""etcd's permission errors. They also come before sign-in if etcd maps certificates to
users. The second is what 3.5.30 answers to a status."""
_OLD_TOKEN = "invalid auth token"
STALE_TOKEN = "revision of auth store is old"
"""etcd's error if its users or roles changed after a JSON Web Token was issued."""
_NO_USERS = "authentication is not enabled"
"""etcd's error if authentication is off: it refuses a token, and allows everything without."""
_LEARNER = "not supported for learner"
_WRONG_PASSWORD = "authentication failed"
_REFUSALS = (_NO_USER, *_DENIED, _OLD_TOKEN, _WRONG_PASSWORD)
_SIGN_IN, _RANGE = "/v3/auth/authenticate", "/v3/kv/range"
_LOCAL_READS = ("/v3/maintenance/status", _RANGE)
_ANY_KEY = {"key": "AA==", "limit": "1", "serializable": True, "count_only": True}
_ROLES = "/v3/auth/role/list"
_MAX_METRICS_BYTES = 4 << 20
_ROOT_SECONDS = 300.0
"""How long a successful check for the role root is cached."""
_SIGNS_IN_SECONDS = 3.0
"""etcd hashes the password for about a tenth of a second, and then asks a quorum."""


def _grpc() -> Any:
    """Raises ``ImportError`` if a library is missing, or protobuf is too old for our messages."""
    from google.protobuf.runtime_version import VersionError

    try:
        from quorumshift.servers.etcd import grpc
    except VersionError as error:
        raise ImportError(str(error)) from error
    return grpc


class EtcdClient:
    """A client of etcd's members. ``port``: the same on every node. ``access``: the credentials;
    ``None``: no authentication and no TLS. ``grpc``: not through the JSON gateway."""

    def __init__(self, port: int, access: Access | None = None, *, grpc: bool = False) -> None:
        self._wire: Any = json_http
        if grpc:  # only then do the functions have its libraries
            self._wire = _grpc()
        self._pool: ConnectionPool | None = None
        self.port, self.speaks_grpc = port, grpc
        self._access = access or Access()
        self.speaks_tls = self._access.speaks_tls
        self._voters: dict[str, None] = {}
        """The voters that have accepted us."""
        self._root_until: dict[tuple[str, str], float] = {}
        """User and certificate → until when they count as root."""

    @property
    def has_user(self) -> bool:
        """Whether the secret has a user to sign in with."""
        return bool(self._access.known.username)

    def refresh(self, ahead: float = 0.0) -> None:
        """See :meth:`Access.refresh`."""
        self._access.refresh(ahead)

    @contextlib.contextmanager
    def for_one_observation(self) -> Iterator[EtcdClient]:
        """Yield a read-only copy, which makes one TLS handshake with each gateway."""
        with contextlib.closing(ConnectionPool()) as pool:
            reader = copy.copy(self)
            reader._pool = pool if self.speaks_tls and self._wire is json_http else None
            yield reader

    def post(
        self, address: str, path: str, body: Mapping[str, object], seconds: float
    ) -> JsonResponse:
        """One request; see :func:`~quorumshift.adapters.http.post`. If somebody has to
        sign in first, it takes a few seconds more."""
        self.refresh()
        used = self._access.security
        try:
            response = self._send(address, path, body, seconds, used)
        except TimedOut as timeout:
            if not (self.has_user and used.token and path in _LOCAL_READS):
                raise
            try:
                refusal = self._sign_in(address, used)
            except NotSent:
                raise timeout from None
            if refusal and _LEARNER in refusal.message:
                raise
            return refusal or self._send(address, path, body, seconds, self._access.security)
        if response.ok or not self.has_user or not _wants_user(response.message, used.token):
            if response.ok and used.token and not response.body.get("isLearner"):
                self._voters[address] = None
            return response
        refusal = self._sign_in(address, used)
        if refusal and _LEARNER in refusal.message:
            refusal = self._sign_in_elsewhere(used, refusal)
        if refusal:
            return refusal
        return self._send(address, path, body, seconds, self._access.security)

    def stream(self, address: str, path: str, seconds: float) -> Iterator[Mapping[str, Any]]:
        """See :func:`~quorumshift.adapters.http.stream`."""
        self.refusal(address, _SIGNS_IN_SECONDS)  # signs in if etcd wants that
        yield from self._wire.stream(address, self.port, path, seconds, self._access.security)

    def read_metrics(self, address: str, seconds: float) -> str:
        """Return the node's Prometheus metrics. Raises ``NotSent`` or ``NoReply``."""
        request = (address, self.port, "/metrics", {}, seconds, self._access.security)
        with json_http.request(*request, method="GET") as page:
            return page.read(_MAX_METRICS_BYTES).decode(errors="replace")

    def could_speak_grpc(self, address: str, seconds: float) -> bool:
        """Whether we call the JSON gateway, and the node would take gRPC."""
        security = self._access.security
        return not self.speaks_grpc and speaks_http2(address, self.port, seconds, security)

    def refusal(self, address: str, seconds: float) -> str | None:
        """Return the node's refusal of our user; empty: none; ``None``: it did not respond. The
        test is a serializable read of one key, which needs no quorum and changes nothing."""
        try:
            response = self.post(address, _RANGE, _ANY_KEY, seconds)
        except (NotSent, NoReply):
            return None
        return response.message if refuses_us(response.message) else "" if response.ok else None

    def requires_login(self, address: str, seconds: float) -> bool:
        """Whether authentication is on. If the node doesn't say, assume that it's on if we have a
        user."""
        try:
            response = self.post(address, "/v3/auth/status", {}, seconds)
        except (NotSent, NoReply):
            return self.has_user
        return bool(response.body.get("enabled")) if response.ok else self.has_user

    def refusal_of_changes(self, address: str, seconds: float) -> str:
        """Return the node's refusal if our user lacks the role root; empty: none. The test lists
        the roles, which only root may do. That changes nothing, but goes through the log, so a
        success is cached for some minutes."""
        who = (self._access.known.username, self._access.known.certificate)
        if not any(who) or time.monotonic() < self._root_until.get(who, 0.0):
            return ""
        try:
            response = self.post(address, _ROLES, {}, seconds)
        except (NotSent, NoReply):
            return ""
        if response.ok:
            self._root_until[who] = time.monotonic() + _ROOT_SECONDS
        return response.message if refuses_us(response.message) else ""

    def _send(self, address: str, *request: Any) -> JsonResponse:
        more = {"pool": self._pool} if self._pool else {}
        return self._wire.post(address, self.port, *request, **more)

    def _sign_in(self, address: str, used: Security) -> JsonResponse | None:
        """Get a new token, unless somebody has got one since ``used``. Returns etcd's refusal.

        Nobody waits for a sign-in at another node: without a quorum each takes its whole time.
        """
        if self._access.security is not used:
            return None
        plain = replace(used, token="")
        try:
            for known in self._access.known.logins:
                user = {"name": known.username, "password": known.password}
                response = self._send(address, _SIGN_IN, user, _SIGNS_IN_SECONDS, plain)
                if _WRONG_PASSWORD not in response.message:
                    break
        except NoReply as error:
            raise NotSent(
                f"etcd is running, but the login failed (logins require a quorum): {error}"
            ) from None
        if not response.ok and _NO_USERS not in response.message:
            return response
        self._access.security = replace(plain, token=str(response.body.get("token") or ""))
        self._voters[address] = None
        return None

    def _sign_in_elsewhere(self, used: Security, refusal: JsonResponse) -> JsonResponse | None:
        """Sign in at the voters that have accepted us before. One that is unreachable or a learner
        is forgotten. No further one is tried after the time of one sign-in."""
        ends = time.monotonic() + _SIGNS_IN_SECONDS
        for address in list(self._voters):
            if time.monotonic() >= ends:
                break
            try:
                response = self._sign_in(address, used)
            except NotSent:
                response = refusal
            if response is None or _LEARNER not in response.message:
                return response
            self._voters.pop(address, None)
        return refusal


def refuses_us(error: str) -> bool:
    """Whether this error refuses our user, or a request without one."""
    return any(text in error for text in _REFUSALS)


def lacks_token(error: str) -> bool:
    """Whether this may be the error of a learner that does not know our token yet."""
    return _LEARNER in error or _OLD_TOKEN in error


def _wants_user(error: str, token: str) -> bool:
    errors = (_NO_USER, _OLD_TOKEN, STALE_TOKEN, *(() if token else _DENIED))
    return any(text in error for text in errors)


# All data of an etcd cluster, as `etcdctl snapshot save` writes it.
#
# etcd sends its database in pieces, and then the SHA-256 of all of them (`Snapshot` in
# `server/etcdserver/api/v3rpc/maintenance.go`). `etcdutl snapshot restore` checks this hash, too.


_PATH = "/v3/maintenance/snapshot"


class EtcdSnapshots:
    """Implements ``ports.SnapshotSource``. ``client``: asks the members."""

    def __init__(self, client: EtcdClient) -> None:
        self._client = client

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """See ``ports.SnapshotSource``."""
        try:
            yield from self._checked(address, seconds)
        except TimedOut:
            raise SnapshotFailed(
                f"no snapshot was saved: the download from {address} timed out after "
                f"{seconds:.0f} s. {TIMEOUT_ADVICE}. Otherwise, compact and defragment etcd, or "
                "set raft.snapshot_days to 0 and use another backup method"
            ) from None
        except (NotSent, NoReply) as error:
            raise Transient(f"no snapshot was saved: {address}: {error}; try again") from None

    def _checked(self, address: str, seconds: float) -> Iterator[bytes]:
        size = expected = 0
        trailer = SnapshotHash()
        for message in self._client.stream(address, _PATH, seconds):
            piece = base64.b64decode(message.get("blob") or "")
            if not size:  # the first message tells how much follows it, without the hash
                expected = len(piece) + int(message.get("remaining_bytes") or 0) + HASH_BYTES
            size += len(piece)
            trailer.update(piece)
            yield piece
        if not size or size != expected:
            raise NoReply(f"the snapshot is truncated ({size:,} of {expected:,} bytes received)")
        if not trailer.matches:
            raise NoReply("the snapshot's checksum does not match")
