"""Calls a task's ports for bootstrap and recovery (docs/reference/recovery.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from quorumshift.adapters.connection import CallFailed, in_parallel
from quorumshift.adapters.http import SUCCESS, Upload, post
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.recovery.bootstrap import BootstrapRecord, Statuses, TaskStatus
from quorumshift.domain.serialization import to_json

_SECONDS = 5.0
_RESTART_SECONDS = 60.0
_LONGEST_ID = 200


class BootstrapPort:
    """Implements ``ports.BootstrapTasks``. ``port``: the same on every task."""

    def __init__(self, port: int) -> None:
        self._port = port

    def statuses(self, addresses: Sequence[str]) -> Statuses:
        """``POST /member``. An answer that is not valid counts as none."""
        return dict(zip(addresses, in_parallel(self._status, addresses), strict=True))

    def send(self, record: BootstrapRecord, addresses: Sequence[str]) -> Sequence[str]:
        """``POST /bootstrap``."""
        body = {"cluster": record.cluster, "nodes": to_json(record.nodes)}

        def refusal(address: str) -> str:
            try:
                answer = post(address, self._port, "/bootstrap", body, _SECONDS)
            except CallFailed as error:
                return f"{address} did not respond to POST /bootstrap: {error}."
            return (
                ""
                if answer.status in SUCCESS
                else f"{address} rejected the bootstrap request: {answer}."
            )

        return list(filter(None, in_parallel(refusal, addresses)))

    def _status(self, address: str) -> TaskStatus | None:
        try:
            answer = post(address, self._port, "/member", {}, _SECONDS)
        except CallFailed:
            return None
        node, data = answer.body.get("node"), answer.body.get("data")
        fresh = answer.body.get("fresh", not data)
        if (
            answer.status not in SUCCESS
            or not isinstance(data, bool)
            or not isinstance(fresh, bool)
        ):
            return None
        if not isinstance(node, str) or not 0 < len(node) <= _LONGEST_ID or not node.isprintable():
            return None
        return TaskStatus(node, data, fresh)


class RecoveryPort:
    """Implements ``ports.MemberRestart``. ``port``: the same on every task."""

    def __init__(self, port: int) -> None:
        self._port = port

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Return whether each task has a member's data; ``None``: it did not report."""
        return dict(zip(addresses, in_parallel(self._has_data, addresses), strict=True))

    def _has_data(self, address: str) -> bool | None:
        try:
            response = post(address, self._port, "/member", {}, _SECONDS)
        except CallFailed:
            return None
        data = response.body.get("data") if response.status in SUCCESS else None
        return data if isinstance(data, bool) else None

    def restart_alone(self, address: str, raft_id: str) -> None:
        """See ``ports.MemberRestart``."""
        what = f"Cannot restart {address} as a single-node cluster"
        self._ask(what, address, "/restart-alone", {"raftId": raft_id}, _RESTART_SECONDS)

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        """See ``ports.MemberRestart``."""
        what = f"Cannot start {address} from the snapshot"
        self._ask(what, address, "/restore", Upload(size, pieces), seconds)

    def _ask(
        self,
        what: str,
        address: str,
        path: str,
        body: Mapping[str, object] | Upload,
        seconds: float,
    ) -> None:
        """Send the request once: without a reply it may still have been received."""
        try:
            response = post(address, self._port, path, body, seconds)
        except CallFailed as error:
            raise Transient(f"{what}: {error}") from None
        if response.status not in SUCCESS:
            raise ChangeRefused(f"{what}: the node returned {response}. Check the task's logs.")
