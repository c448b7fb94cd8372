"""Asks etcd's launchers whether their tasks can join the cluster, and whether they serve clients.

A launcher from before these requests existed responds with 404, and counts as having no problem.
"""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    PLAIN,
    CallFailed,
    Security,
    TimedOut,
    Untrusted,
    in_parallel,
)
from quorumshift.adapters.http import JsonResponse, post
from quorumshift.domain.cluster.launchers import REBUILD_ADVICE

_TIMEOUT_SECONDS = 6.0
_QUICK_SECONDS = 1.0
_CLIENT_CHECK_SECONDS = 20.0
"""The launcher retries a failing write for a while."""
_CHECK_ACCESS = "/check-access"


@dataclass(frozen=True, slots=True)
class LauncherChecks:
    """Implements ``ports.raft.TaskChecks``. ``port`` is the launchers' control port, and
    ``is_secure`` is ``raft.secure``."""

    port: int
    access: Access
    is_secure: bool = False

    def find_access_problem(self, addresses: Sequence[str], *, requires_reply: bool) -> str:
        """See ``ports.raft.TaskChecks``."""
        self.access.refresh()
        return _find_first(lambda at: self._check_access(at, requires_reply), addresses)

    def find_client_problem(self, addresses: Sequence[str]) -> str:
        """See ``ports.raft.TaskChecks``."""
        return _find_first(self._check_clients, addresses)

    def redirect_clients(self, address: str) -> None:
        """Have a task move its clients off its member, and wait for their open calls. A removal
        must not depend on that, so any failure is ignored."""
        with contextlib.suppress(CallFailed):
            post(address, self.port, "/member", {}, _QUICK_SECONDS)  # the task may be gone
            post(address, self.port, "/redirect-clients", {}, _TIMEOUT_SECONDS)

    def lend_login(self, address: str) -> None:
        """Give a task our own login if etcd rejects the task's. It couldn't otherwise learn that it
        has been removed or added. A membership change must not depend on this, so it never raises.
        """
        login = self.access.known  # the caller has just used it
        if self.is_secure or not login.username:
            return
        with contextlib.suppress(CallFailed):
            post(address, self.port, "/member", {}, _QUICK_SECONDS)  # the task may be gone
            if self._post(address, _CHECK_ACCESS).body.get("lockedOut"):
                body = {"username": login.username, "password": login.password}
                post(address, self.port, "/login", body, _TIMEOUT_SECONDS, self._tls)

    @property
    def _tls(self) -> Security:
        return replace(self.access.security, token="", old_token="")

    def _check_access(self, address: str, requires_reply: bool) -> str:
        try:
            response = self._post(address, _CHECK_ACCESS)
        except CallFailed as error:
            return f"did not say whether it can join ({error})" if requires_reply else ""
        if response.status == HTTPStatus.NOT_FOUND and self.is_secure:
            advice = REBUILD_ADVICE.format(server="etcd")
            return f"has a launcher that is too old for raft.secure. To update it, {advice}"
        if not response.ok:
            return ""
        return str(response.body.get("problem") or "") or self._check_own_trust(address)

    def _check_own_trust(self, address: str) -> str:
        """Connect as we would to the task's etcd, which has the launcher's certificate and CAs."""
        if not self.access.speaks_tls:
            return ""
        try:
            self._post(address, "/member", self._tls)
        except Untrusted as error:
            return f'is unknown to the CAs in "ca" of raft.secret ({error})'
        except TimedOut:
            return ""
        except CallFailed as error:
            return f"has no TLS, or rejects the client certificate in raft.secret ({error})"
        return ""

    def _check_clients(self, address: str) -> str:
        with contextlib.suppress(CallFailed):  # the cluster's health check covers a dead task
            response = post(address, self.port, "/check-clients", {}, _CLIENT_CHECK_SECONDS)
            return str(response.body.get("problem") or "")
        return ""

    def _post(self, address: str, path: str, security: Security = PLAIN) -> JsonResponse:
        return post(address, self.port, path, {}, _TIMEOUT_SECONDS, security)


def _find_first(check: Callable[[str], str], addresses: Sequence[str]) -> str:
    problems = zip(addresses, in_parallel(check, addresses), strict=True)
    return next((f"{address} {problem}" for address, problem in problems if problem), "")
