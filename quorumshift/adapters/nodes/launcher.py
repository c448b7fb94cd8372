"""Calls a task's ports for bootstrap and recovery (docs/recovery.md)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from quorumshift.adapters.nodes.calls import NoReply, NotSent
from quorumshift.adapters.nodes.http import Upload, post
from quorumshift.domain.data import to_json
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.recovery.bootstrap import BootstrapRecord, Statuses, TaskStatus

_T = TypeVar("_T")
_SECONDS = 5.0
_OK = range(200, 300)
_LONGEST_ID = 200


class BootstrapPort:
    """Implements ``ports.BootstrapTasks``. ``port``: the same on every task."""

    def __init__(self, port: int) -> None:
        self._port = port

    def statuses(self, addresses: Sequence[str]) -> Statuses:
        """``POST /member``. An answer that is not valid counts as none."""
        return dict(zip(addresses, _at_once(self._status, addresses), strict=True))

    def send(self, record: BootstrapRecord, addresses: Sequence[str]) -> Sequence[str]:
        """``POST /bootstrap``."""
        body = {"cluster": record.cluster, "nodes": to_json(record.nodes)}

        def refusal(address: str) -> str:
            try:
                answer = post(address, self._port, "/bootstrap", body, _SECONDS)
            except (NotSent, NoReply) as error:
                return f"{address} did not answer POST /bootstrap: {error}."
            return "" if answer.status in _OK else f"{address} refused the bootstrap: {answer}."

        return list(filter(None, _at_once(refusal, addresses)))

    def _status(self, address: str) -> TaskStatus | None:
        try:
            answer = post(address, self._port, "/member", {}, _SECONDS)
        except (NotSent, NoReply):
            return None
        node, data = answer.body.get("node"), answer.body.get("data")
        fresh = answer.body.get("fresh", not data)
        if answer.status not in _OK or not isinstance(data, bool) or not isinstance(fresh, bool):
            return None
        if not isinstance(node, str) or not 0 < len(node) <= _LONGEST_ID or not node.isprintable():
            return None
        return TaskStatus(node, data, fresh)


def _at_once(call: Callable[[str], _T], addresses: Sequence[str]) -> list[_T]:
    with ThreadPoolExecutor(max_workers=len(addresses) or 1) as pool:
        return list(pool.map(call, addresses))


# Asks tasks for what docs/recovery.md describes: whether they have a member's data, and to start a
# cluster of their own, with these data or from a snapshot.


_MEMBER, _RESTART, _RESTORE = "/member", "/restart-alone", "/restore"
_LOOK_SECONDS = 5.0
_RESTART_SECONDS = 60.0


class RecoveryPort:
    """Implements ``ports.MemberRestart``. ``port``: the same on every task."""

    def __init__(self, port: int) -> None:
        self._port = port

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Ask all at once."""
        if not addresses:
            return {}
        with ThreadPoolExecutor(max_workers=len(addresses)) as pool:
            return dict(zip(addresses, pool.map(self._has_data, addresses), strict=True))

    def _has_data(self, address: str) -> bool | None:
        try:
            said = post(address, self._port, _MEMBER, {}, _LOOK_SECONDS)
        except (NotSent, NoReply):
            return None
        data = said.body.get("data") if said.status in _OK else None
        return data if isinstance(data, bool) else None

    def restart_alone(self, address: str, raft_id: str) -> None:
        """See ``ports.MemberRestart``."""
        what = f"Cannot start {address} again as a cluster of its own"
        self._ask(what, address, _RESTART, {"raftId": raft_id}, _RESTART_SECONDS)

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        """See ``ports.MemberRestart``."""
        what = f"Cannot start {address} from the snapshot"
        self._ask(what, address, _RESTORE, Upload(size, pieces), seconds)

    def _ask(
        self,
        what: str,
        address: str,
        path: str,
        body: Mapping[str, object] | Upload,
        seconds: float,
    ) -> None:
        """Ask once. A request without a reply may have been heard."""
        try:
            said = post(address, self._port, path, body, seconds)
        except (NotSent, NoReply) as error:
            raise Transient(f"{what}: {error}") from None
        if said.status not in _OK:
            raise ChangeRefused(f"{what}: it answered {said}. Read that task's log.")
