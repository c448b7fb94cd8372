"""Calls the members of a cluster that has ``raft.secure``, with tokens that it signs itself."""

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.connection import CallFailed, Deadline, Security
from quorumshift.adapters.http import JsonResponse
from quorumshift.servers.etcd.client import STALE_TOKEN, EtcdClient
from quorumshift.servers.etcd.tokens import sign_root_token
from quorumshift.servers.etcd.view import parse_int64

_KEY_PATHS = "/v3/kv/"
_STATUS, _AUTH_STATUS = "/v3/maintenance/status", "/v3/auth/status"


class SigningEtcdClient(EtcdClient):
    """Acts as root without logging in, so every call that needs no quorum works without one."""

    def post(
        self, address: str, path: str, body: Mapping[str, object], seconds: float
    ) -> JsonResponse:
        """See :meth:`EtcdClient.post`."""
        self.refresh()
        if path.startswith(_KEY_PATHS):
            return self._post_with_auth_revision(address, path, body, Deadline(seconds))
        response = self._send(address, path, body, seconds, self._sign())
        if path == _STATUS and response.ok and not response.body.get("isLearner"):
            self._voters.pop(address, None)  # so that the latest one comes last
            self._voters[address] = None
        return response

    def stream(self, address: str, path: str, seconds: float) -> Iterator[Mapping[str, Any]]:
        """See :meth:`EtcdClient.stream`."""
        self.refresh()
        yield from self._wire.stream(address, self.port, path, seconds, self._sign())

    def refusal(self, address: str, seconds: float) -> str | None:
        """Report no refusal, because reading a key needs a quorum. A wrong token key shows in the
        member's status, or in :meth:`refusal_of_changes`."""
        return ""

    def has_same_users(self, address: str, cluster: str, revision: int, seconds: float) -> bool:
        """Whether this is that cluster, and its users and roles haven't changed since that auth
        revision. This adds nothing to the Raft log."""
        self.refresh()
        any_key = {"key": "AA==", "serializable": True, "count_only": True}
        response = self._send(address, f"{_KEY_PATHS}range", any_key, seconds, self._sign(revision))
        return response.ok and response.body["header"]["cluster_id"] == cluster

    def _post_with_auth_revision(
        self, address: str, path: str, body: Mapping[str, object], deadline: Deadline
    ) -> JsonResponse:
        """Send the request with a token for the current auth revision. If the users change first,
        etcd refuses the request without applying it, so we send it again with a new token."""
        revision = self._fetch_auth_revision(address, deadline)
        while True:
            response = self._send(address, path, body, deadline.remaining(), self._sign(revision))
            if STALE_TOKEN not in response.message:
                return response
            refused, revision = revision, self._fetch_auth_revision(address, deadline)
            if revision <= refused:
                return response

    def _sign(self, auth_revision: int = 1) -> Security:
        token = sign_root_token(self._access.known.token_key, auth_revision)
        return replace(self._access.security, token=token)

    def _fetch_auth_revision(self, address: str, deadline: Deadline) -> int:
        """Ask the member, or a voter if it's a learner. If that fails, etcd rejects the token."""
        for member in (address, *reversed(list(self._voters))):
            with contextlib.suppress(CallFailed, ValueError):
                response = self._send(member, _AUTH_STATUS, {}, deadline.remaining(), self._sign())
                if response.ok:
                    return parse_int64(response.body.get("authRevision"))
        return 1
