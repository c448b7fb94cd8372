"""Calls a task's recovery port (docs/guides/recovery.md)."""

from collections.abc import Callable, Iterable, Mapping, Sequence

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import PLAIN, CallFailed, Security, TimedOut, in_parallel
from quorumshift.adapters.http import SUCCESS, Upload, post
from quorumshift.domain.cluster.launchers import Launcher, Launchers
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.snapshots.memory import TIMEOUT_ADVICE
from quorumshift.domain.snapshots.restore_test import Checksums, parse_checksums
from quorumshift.domain.version_numbers import parse_version
from quorumshift.ports.raft import CutOffs

TIMEOUT_SECONDS = 5.0
_RESTART_SECONDS = 60.0


def load_security(access: Access | None) -> Security:
    """Return the current TLS settings of ``access``, or plain HTTP without it."""
    if access is None:
        return PLAIN
    access.refresh()
    return access.security


class RecoveryPort:
    """Implements ``ports.SupervisedRestart``. ``port``: the same on every task. With ``access``, a
    snapshot is sent over its TLS. ``find_used_revision`` returns a revision that a restored cluster
    must stay above although the clock doesn't, or 0."""

    def __init__(
        self,
        port: int,
        access: Access | None = None,
        find_used_revision: Callable[[], int] = lambda: 0,
        cut_offs: CutOffs | None = None,
    ) -> None:
        self._cut_offs = cut_offs
        self._port = port
        self._access = access
        self._find_used_revision = find_used_revision

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Return whether each task has a member's data, or ``None`` for a task without a valid
        response."""
        return dict(zip(addresses, in_parallel(self._has_data, addresses), strict=True))

    def _has_data(self, address: str) -> bool | None:
        body = self._fetch_member(address)
        return None if body is None else bool(body["data"])

    def _fetch_member(self, address: str) -> Mapping[str, object] | None:
        try:
            response = post(address, self._port, "/member", {}, TIMEOUT_SECONDS)
        except CallFailed:
            return None
        is_valid = response.status in SUCCESS and isinstance(response.body.get("data"), bool)
        return response.body if is_valid else None

    def restart_alone(
        self, address: str, raft_id: str, *, skip: int = 0, accepts_data_loss: bool = False
    ) -> None:
        """Ask the task to restart its member as a single-node cluster, keeping its data."""
        error_prefix = f"Cannot restart {address} as a single-node cluster"
        options = {"skip": skip, "acceptDataLoss": accepts_data_loss}
        body = {"raftId": raft_id} | {key: value for key, value in options.items() if value}
        self._post_once(error_prefix, address, "/restart-alone", body, _RESTART_SECONDS)

    def retire(self, address: str) -> None:
        """Ask a stuck node to give up its cluster."""
        error_prefix = f"Cannot retire the stuck node {address}"
        if (member := self._fetch_member(address)) is None:
            raise Transient(f"{error_prefix}: it did not respond to POST /member")
        body = {"node": member.get("node")}
        self._post_once(error_prefix, address, "/retire", body, _RESTART_SECONDS)

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        """Upload a snapshot of ``size`` bytes, from which the task starts a new cluster."""
        error_prefix = f"Cannot start {address} from the snapshot"
        if revision := self._find_used_revision():
            try:  # a launcher that responds with 404 uses a clock that is above it
                post(address, self._port, "/used-revision", {"revision": revision}, TIMEOUT_SECONDS)
            except CallFailed as error:
                raise Transient(f"{error_prefix}: {error}") from None
        if self._cut_offs:
            self._cut_offs.send(address)
        self._post_once(error_prefix, address, "/restore", Upload(size, pieces), seconds)

    def fetch_restored_checksums(self, address: str) -> Checksums:
        """Return the checksums of the state that the task has restored, if it reports them."""
        return parse_checksums((self._fetch_member(address) or {}).get("restored"))

    def fetch_launchers(self, addresses: Sequence[str]) -> Launchers:
        """Return what each task's launcher reports, or ``None`` without a valid response."""
        return dict(zip(addresses, in_parallel(self._fetch_launcher, addresses), strict=True))

    def _fetch_launcher(self, address: str) -> Launcher | None:
        if (body := self._fetch_member(address)) is None:
            return None
        return Launcher(
            parse_version(str(body.get("launcher"))), parse_version(str(body.get("server")))
        )

    def _post_once(
        self,
        error_prefix: str,
        address: str,
        path: str,
        body: Mapping[str, object] | Upload,
        seconds: float,
    ) -> None:
        """Send the request once: without a reply it may still have been received."""
        try:
            response = post(address, self._port, path, body, seconds, load_security(self._access))
        except CallFailed as error:
            is_slow_upload = isinstance(body, Upload) and isinstance(error, TimedOut)
            advice = f". {TIMEOUT_ADVICE}" if is_slow_upload else ""
            raise Transient(f"{error_prefix}: {error}{advice}") from None
        if response.status not in SUCCESS:
            raise ChangeRefused(
                f"{error_prefix}: the node returned {response}. Check the task's logs."
            )
