"""Observes a cluster of Vault, and changes its members.

A leader that has lost its followers lists a change that will never be committed. So the list counts
only if a write succeeds between two equal reads of it, while one node stays active: that write lies
behind the list's entry in the same log. It goes to the token's cubbyhole, which nobody else sees.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from quorumshift.adapters.connection import (
    CallFailed,
    Closed,
    NotSent,
    Untrusted,
    endpoint,
    in_parallel,
    name_at,
    speaks_tls,
    url_host,
)
from quorumshift.domain.cluster.observation import RaftView, quorum
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import LOOK_AGAIN
from quorumshift.servers.statuses import UnreachableReason, ip_address, view_if_unqueryable
from quorumshift.servers.vault.client import (
    LONG_SECONDS,
    RAFT,
    SECONDS,
    Denied,
    Failed,
    Json,
    VaultClient,
)
from quorumshift.servers.vault.versions import is_older
from quorumshift.servers.vault.view import (
    Peer,
    Status,
    Survey,
    own_cluster,
    view_of,
    why_older,
    why_unusable,
)

_LIST, _STATE, _REMOVE = (
    f"{RAFT}/{one}" for one in ("configuration", "autopilot/state", "remove-peer")
)
_STEP_DOWN, _CUBBYHOLE = "sys/step-down", "cubbyhole/quorumshift"
_RIGHTS = {_LIST: ("read",), _STATE: ("read",), _STEP_DOWN: ("update", "sudo")}
_RIGHTS_TO_CHANGE = {_REMOVE: ("update",)}
_PAUSE_AFTER_STEP_DOWN = 10.0
"""For so many seconds a node that has stepped down does not become active, even if Raft elects it
(``manualStepDownSleepPeriod`` in ``vault/core.go``). No request is served meanwhile."""
_REPLICATION_SECONDS, _SOON = 1.0, 0.05
"""How long a standby has to apply our write, and how often it is asked. An idle leader tells of a
commit within 100 ms (``CommitTimeout`` of hashicorp/raft)."""
_PROXY_PROTOCOL = (
    ' (possibly caused by proxy_protocol_behavior = "deny_unauthorized" on the listener)'
)
_REDACTED = "(redacted)"
"""Stands for the active node's ``cluster_addr`` if its listener has ``redact_addresses``."""
_NOT_UNDERSTOOD = (KeyError, TypeError, ValueError, AttributeError)


class VaultRaft:
    """Implements ``ports.CheckedRaft``. ``managed``: we change the members. ``known``: addresses at
    which a change also looks for the active node."""

    def __init__(
        self,
        client: VaultClient,
        dialect: Capabilities,
        *,
        managed: bool = True,
        known: Sequence[str] = (),
    ) -> None:
        self.dialect = dialect
        self._known = known
        self._client = client
        self._managed = managed

    # Reading

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """See ``ports.RaftControl``."""
        if view := view_if_unqueryable(addresses, self._client.access.refresh):
            return view
        return view_of(self._survey(addresses), managed=self._managed)

    def why_unreachable(self, address: str) -> str:
        """See ``ports.CheckedRaft``."""
        status = self._ask(address)
        return status.why if isinstance(status, UnreachableReason) else ""

    def _survey(self, addresses: Sequence[str]) -> Survey:
        answers = in_parallel(self._ask, list(dict.fromkeys(addresses)))
        statuses = tuple(one for one in answers if isinstance(one, Status))
        seen = Survey(statuses, tuple(one for one in answers if isinstance(one, UnreachableReason)))
        cluster = own_cluster(statuses)
        claims = (one for one in statuses if one.active_since and one.cluster == cluster)
        if active := max(claims, key=lambda one: one.last_index, default=None):
            seen = replace(seen, active=active)
            seen = seen if why_unusable(active) else self._with_members(seen, active)
        named = {one: _with_id(one, seen.peers) for one in seen.statuses}
        return replace(seen, statuses=tuple(named.values()), active=active and named[active])

    def _ask(self, address: str) -> Status | UnreachableReason:
        try:
            return self._status(address)
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except Denied as error:
            return UnreachableReason(f"{address}: {error}", denied=(address, str(error)))
        except CallFailed as error:
            plain = not (isinstance(error, NotSent) or self._client.access.speaks_tls)
            secure = plain and speaks_tls(address, self._client.port, SECONDS / 4)
            hint = _PROXY_PROTOCOL if isinstance(error, Closed) and not secure else ""
            return UnreachableReason(
                f"{address}: {error}{hint}",
                tls_at=address if secure else "",
                refused=error.status if isinstance(error, Failed) else 0,
            )
        except _NOT_UNDERSTOOD:
            return UnreachableReason(
                f"{address}: could not parse the response (check that the server is Vault)"
            )

    def _status(self, address: str) -> Status:
        reply = self._client.public(address, "sys/seal-status")
        seal = reply.body
        status = Status(
            address=address,
            node_id=reply.node_id,
            version=str(seal["version"]),
            storage=str(seal["storage_type"]),
            seal=str(seal["type"]),
            initialized=seal["initialized"] is True,
            sealed=seal["sealed"] is not False,
            removed=seal.get("removed_from_cluster") is True,
        )
        if status.sealed:
            return status
        leader = self._client.public(address, "sys/leader").body
        active = leader["is_self"] is True
        return replace(
            status,
            cluster=str(seal.get("cluster_id") or ""),
            follows=str(leader.get("leader_cluster_address") or (_REDACTED if active else "")),
            active_since=str(leader["active_time"]) if active else "",
            last_index=int(leader.get("raft_committed_index") or 0),  # whatever its name says
            applied_index=int(leader.get("raft_applied_index") or 0),
        )

    def _with_members(self, seen: Survey, active: Status) -> Survey:
        """Add the active node's list, and confirm it."""
        at = active.address
        try:
            self._check_rights(at)
            seen = replace(seen, peers=self._peers(at), term=self._term(at))
            self._client.data(at, _CUBBYHOLE, {"purpose": "confirms the member list"})
            if self._peers(at) == seen.peers and self._is_still(active):
                nodes = {one.address: one for one in seen.statuses}
                statuses = in_parallel(lambda at: self._proved(nodes[at], active), list(nodes))
                return replace(seen, statuses=tuple(statuses))
            why = "the member list or the leader changed during the check"
        except Denied as error:
            if self._is_still(active):
                return replace(seen, peers=(), denied=str(error))
            why = "the node is no longer active"
        except CallFailed as error:
            why = str(error)
        except _NOT_UNDERSTOOD:
            why = "the response could not be parsed"
        return replace(
            seen, unconfirmed=f"A quorum did not confirm the member list from {at} ({why})."
        )

    def _proved(self, node: Status, active: Status) -> Status:
        """A standby reads the active node's name from its own disk, also if that node cannot reach
        it. So it follows only if it applies an entry that was written after ``active`` answered.
        That proof also serves if ``redact_addresses`` hides the name on either side."""
        may_follow = node.follows in ("", active.follows) or active.follows == _REDACTED
        if node is active or node.cluster != active.cluster or not may_follow:
            return node
        until = time.monotonic() + _REPLICATION_SECONDS
        while node.applied_index <= active.last_index:
            if time.monotonic() >= until:
                return replace(node, follows="")
            time.sleep(_SOON)
            now = self._ask(node.address)
            node = now if isinstance(now, Status) else node
        return replace(node, follows=active.follows)

    def _is_still(self, active: Status) -> bool:
        now = self._ask(active.address)
        return isinstance(now, Status) and now.active_since == active.active_since

    def _check_rights(self, address: str) -> None:
        """Raise ``Denied`` now for a right that would be missed in the middle of a deployment."""
        needed = _RIGHTS | (_RIGHTS_TO_CHANGE if self._managed else {})
        granted = self._client.data(address, "sys/capabilities-self", {"paths": list(needed)})
        missing = [
            f"{right} on {path}"
            for path, rights in needed.items()
            for right in rights
            if not {right, "root"} & set(granted[path])
        ]
        if missing:
            raise Denied(
                f"The Vault token is missing these capabilities: {', '.join(missing)}. Attach the "
                "policy in docs/servers/vault.md."
            )

    def _peers(self, address: str) -> tuple[Peer, ...]:
        return tuple(
            Peer(str(one["node_id"]), endpoint(one["address"])[0], one["voter"] is True)
            for one in self._client.data(address, _LIST)["config"]["servers"]
        )

    def _term(self, address: str) -> int:
        """Only autopilot tells the term, and it may be off, or just starting."""
        try:
            state = self._client.data(address, _STATE)
            return int(state["servers"][state["leader"]]["last_term"])
        except (Failed, KeyError):
            return 0

    # Changing

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Tell the node to join. Autopilot gives it a vote when it has been stable for a while."""
        what = f"add {address} to the cluster"
        seen, active = self._confirmed(what, [*via, address])
        node = next((one for one in seen.statuses if one.address == address), None)
        if node is None:
            raise Transient(f"Cannot {what}: {self.why_unreachable(address)}. {LOOK_AGAIN}")
        listed = any(one.node_id == node.node_id for one in seen.peers)
        if listed and node.initialized:
            return
        if why := why_unusable(node) or _why_not_admitted(node, active, listed):
            raise ChangeRefused(f"Cannot {what}: the node {why}")
        access = self._client.access
        host, port = endpoint(active.address, self._client.port)
        scheme = "https" if access.speaks_tls else "http"
        body = {"leader_api_addr": f"{scheme}://{url_host(host)}:{port}"}
        if access.speaks_tls:  # the node calls the leader as we do
            body |= {
                "leader_ca_cert": access.known.ca,
                "leader_client_cert": access.known.certificate,
                "leader_client_key": access.known.key,
            }
        try:
            if access.speaks_tls:
                body["leader_tls_servername"] = name_at(host, port, LONG_SECONDS, access.security)
            self._client.public(address, f"{RAFT}/join", body, LONG_SECONDS)
        except CallFailed as error:
            raise Transient(f"Cannot {what}: {error}. {LOOK_AGAIN}") from None

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Refuse: Vault has no such call."""
        what = f"promote member {raft_id}"
        self._confirmed(what, via)
        raise ChangeRefused(f"Cannot {what}: only Vault's autopilot can promote members")

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Have the active node step down, unless it is this one. Any other voter may follow it."""
        what = f"transfer leadership to member {raft_id}"
        seen, active = self._confirmed(what, via)
        if active.node_id == raft_id:
            return
        if all(one.node_id != raft_id for one in seen.peers):
            raise ChangeRefused(f"Cannot {what}: member not found")
        if older := seen.older_voters():
            raise ChangeRefused(
                f"Cannot {what}: Vault could elect any voter, and {older[0].address} "
                f"{why_older(older[0], active)}"
            )
        # Raft picks the voter with the longest log. That may be a sealed one that has just joined,
        # or one whose version we do not know because it was not asked.
        if len(seen.working()) < len(seen.peers):
            raise Transient(
                f"Cannot {what}: Vault could elect any voter, and only {len(seen.working())} of "
                f"{len(seen.peers)} members are ready to take over. {LOOK_AGAIN}"
            )
        if self._tenure(what, active) <= _PAUSE_AFTER_STEP_DOWN:
            raise Transient(
                f"Cannot {what} yet: {active.address} has just become active, and the previous "
                f"active node cannot take over again for {_PAUSE_AFTER_STEP_DOWN:g} s. "
                f"{LOOK_AGAIN}"
            )
        self._change(what, active, _STEP_DOWN, {})
        # Vault answers before it steps down, and the caller would ask again.
        until = time.monotonic() + SECONDS
        while time.monotonic() < until and self._is_still(active):
            time.sleep(_SOON)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """See ``ports.RaftControl``. Vault itself would remove its leader, or its quorum."""
        what = f"remove member {raft_id}"
        seen, active = self._confirmed(what, via)
        if all(one.node_id != raft_id for one in seen.peers):
            return
        if active.node_id == raft_id:
            raise ChangeRefused(
                f"Cannot {what}: that member is now the leader. Check the cluster's status first"
            )
        voters = sum(one.votes and one.node_id != raft_id for one in seen.peers)
        working = sum(one.node_id != raft_id for one in seen.working())
        if working < quorum(voters):
            raise Transient(
                f"Cannot {what}: only {working} of the other {voters} voters are healthy. "
                f"{LOOK_AGAIN}"
            )
        self._change(what, active, _REMOVE, {"server_id": raft_id})

    def _confirmed(self, what: str, via: Sequence[str]) -> tuple[Survey, Status]:
        """Observe the cluster before a change. Raises ``Transient`` and ``ChangeRefused``."""
        self._client.access.refresh()
        via = [*via, *self._known]
        seen = self._survey(via)
        if more := {one.host for one in seen.peers if not seen.status(one.node_id)} - set(via):
            seen = self._survey([*via, *sorted(more)])
        view = view_of(seen, managed=self._managed)
        if view.unsupported:
            raise ChangeRefused(f"Cannot {what}. {' '.join(view.unsupported)}")
        if not (seen.active and seen.confirmed):
            raise Transient(f"Cannot {what}. {view.unknown[0]} {LOOK_AGAIN}")
        return seen, seen.active

    def _tenure(self, what: str, active: Status) -> float:
        """For how many seconds the node has been active at least, by its own clock."""
        try:
            now = self._client.public(active.address, "sys/health").body["server_time_utc"]
            return int(now) - datetime.fromisoformat(active.active_since).timestamp()
        except (CallFailed, *_NOT_UNDERSTOOD) as error:
            raise Transient(f"Cannot {what}: {active.address}: {error}. {LOOK_AGAIN}") from None

    def _change(self, what: str, active: Status, path: str, body: Json) -> None:
        try:
            self._client.data(active.address, path, body, LONG_SECONDS)
        except Denied as error:
            raise ChangeRefused(f"Cannot {what}. {error}") from None
        except CallFailed as error:
            raise Transient(f"Cannot {what}: {active.address}: {error}. {LOOK_AGAIN}") from None


def _why_not_admitted(node: Status, active: Status, listed: bool) -> str:
    if listed:
        return (
            f"has the same node_id as member {node.node_id}, so it would vote immediately with an "
            "empty log. Omit node_id so that Vault generates a new one"
        )
    if node.initialized:
        return "has data from another cluster or a previous member. Start it with an empty disk"
    if node.seal != active.seal:
        return f"uses the {node.seal} seal type, but the cluster uses {active.seal}"
    return why_older(node, active) if is_older(node.version, active.version) else ""


def _with_id(node: Status, peers: Sequence[Peer]) -> Status:
    """A node that does not tell its id is the member at its address, if it has a member's data."""
    if node.node_id:
        return node
    host = endpoint(node.address)[0]
    candidates = peers if node.initialized and not node.removed else ()
    here = [one.node_id for one in candidates if host in _addresses(one.host)]
    return replace(node, node_id=here[0] if len(here) == 1 else f"unknown ({node.address})")


def _addresses(host: str) -> set[str]:
    try:
        found = () if ip_address(host) else socket.getaddrinfo(host, None)
    except (OSError, UnicodeError):
        found = ()
    return {host, *(str(one[4][0]) for one in found)}
