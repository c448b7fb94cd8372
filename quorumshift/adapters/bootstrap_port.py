"""Calls a task's bootstrap port (docs/guides/recovery.md)."""

from collections.abc import Sequence

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CallFailed, Security, in_parallel
from quorumshift.adapters.control_port import TIMEOUT_SECONDS, load_security
from quorumshift.adapters.http import SUCCESS, post
from quorumshift.domain.reconciler.bootstrap import BootstrapRecord, Statuses, TaskStatus
from quorumshift.domain.serialization import to_json

_MAX_NODE_ID_LENGTH = 200


class BootstrapPort:
    """Implements ``ports.BootstrapTasks``. ``port``: the same on every task. With ``access``, the
    calls use its TLS. A launcher that is too old to secure a cluster then can't start one."""

    def __init__(self, port: int, access: Access | None = None) -> None:
        self._port = port
        self._access = access

    def statuses(self, addresses: Sequence[str]) -> Statuses:
        """Query all tasks in parallel. A task without a valid response has the status ``None``."""
        security = load_security(self._access)
        statuses = in_parallel(lambda address: self._fetch_status(address, security), addresses)
        return dict(zip(addresses, statuses, strict=True))

    def send(self, record: BootstrapRecord, addresses: Sequence[str]) -> Sequence[str]:
        """Send the bootstrap record to all tasks in parallel, and return a message for each
        failure."""
        body = {"cluster": record.cluster, "nodes": to_json(record.nodes)}
        security = load_security(self._access)

        def refusal(address: str) -> str:
            try:
                response = post(address, self._port, "/bootstrap", body, TIMEOUT_SECONDS, security)
            except CallFailed as error:
                return f"{address} did not respond to POST /bootstrap: {error}."
            if response.status in SUCCESS:
                return ""
            return f"{address} rejected the bootstrap request: {response}."

        return list(filter(None, in_parallel(refusal, addresses)))

    def _fetch_status(self, address: str, security: Security) -> TaskStatus | None:
        """Query a task's bootstrap status, or return ``None`` without a valid response.

        In the response, ``node`` identifies the process, ``data`` means that it has a member's data
        or has accepted a bootstrap, and the optional ``fresh`` that it has never seen a cluster.
        """
        try:
            response = post(address, self._port, "/member", {}, TIMEOUT_SECONDS, security)
        except CallFailed:
            return None
        node_id, has_data = response.body.get("node"), response.body.get("data")
        fresh = response.body.get("fresh", not has_data)
        if (
            response.status not in SUCCESS
            or not isinstance(has_data, bool)
            or not isinstance(fresh, bool)
        ):
            return None
        if (
            not isinstance(node_id, str)
            or not 0 < len(node_id) <= _MAX_NODE_ID_LENGTH
            or not node_id.isprintable()
        ):
            return None
        return TaskStatus(node_id, has_data, fresh)
