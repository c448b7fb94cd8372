"""Observes a Vault cluster, and changes its members.

A leader that has lost its followers can list a change that will never be committed. So the member
list is *confirmed* only if a write succeeds between two equal reads of the list, while the same
node stays active: that write follows the list's entry in the same log. The write goes to the
token's cubbyhole, which nobody else sees.

In a change, ``via`` has the addresses to query, and ``action`` describes the change for errors.

The *active* node is Vault's leader. A status's ``follows`` is the active node's ``cluster_addr`` as
that node reports it, and ``active_since`` is empty on a standby.
"""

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
from quorumshift.servers.changes import RETRY_ADVICE
from quorumshift.servers.statuses import UnreachableReason, normalize_ip, view_if_unqueryable
from quorumshift_guard.servers.vault import KIND
from quorumshift_guard.servers.vault.client import (
    RAFT,
    REQUEST_SECONDS,
    SLOW_REQUEST_SECONDS,
    Denied,
    Failed,
    Json,
    VaultClient,
)
from quorumshift_guard.servers.vault.versions import is_older
from quorumshift_guard.servers.vault.view import (
    Peer,
    Status,
    Survey,
    build_view,
    find_main_cluster_id,
    why_older,
    why_unusable,
)

_MEMBERS_PATH = f"{RAFT}/configuration"
_AUTOPILOT_PATH = f"{RAFT}/autopilot/state"
_REMOVE_PATH = f"{RAFT}/remove-peer"
_STEP_DOWN, _CUBBYHOLE = "sys/step-down", "cubbyhole/quorumshift"
_REQUIRED_CAPABILITIES = {
    _MEMBERS_PATH: ("read",),
    _AUTOPILOT_PATH: ("read",),
    _STEP_DOWN: ("update", "sudo"),
}
_MANAGED_CAPABILITIES = {_REMOVE_PATH: ("update",)}
_PAUSE_AFTER_STEP_DOWN = 10.0
"""For so many seconds a node that has stepped down does not become active, even if Raft elects it
(``manualStepDownSleepPeriod`` in ``vault/core.go``). No request is served meanwhile."""
_REPLICATION_SECONDS, _POLL_SECONDS = 1.0, 0.05
"""How long a standby has to apply our write, and how often it is asked. An idle leader tells of a
commit within 100 ms (``CommitTimeout`` of hashicorp/raft)."""
_PROXY_PROTOCOL = (
    ' (possibly caused by proxy_protocol_behavior = "deny_unauthorized" on the listener)'
)
_REDACTED = "(redacted)"
"""Stands for the active node's ``cluster_addr`` if its listener has ``redact_addresses``."""
_PARSE_ERRORS = (KeyError, TypeError, ValueError, AttributeError)


class VaultRaft:
    """Implements ``ports.CheckedRaft``. ``managed`` means managed membership. ``known`` has extra
    addresses at which a change looks for the active node."""

    abilities = KIND.abilities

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
        """Query the nodes, and return the member list and each node's health."""
        if view := view_if_unqueryable(addresses, self._client.access.refresh):
            return view
        return build_view(self._survey_nodes(addresses), managed=self._managed)

    def why_unreachable(self, address: str) -> str:
        """Return why a node's status can't be read, or an empty string."""
        status = self._query_node(address)
        return status.why if isinstance(status, UnreachableReason) else ""

    def _survey_nodes(self, addresses: Sequence[str]) -> Survey:
        """Read each node's status, then the active node's member list, and fill in missing node
        IDs. If several nodes claim to be active, use the one with the longest log."""
        answers = in_parallel(self._query_node, list(dict.fromkeys(addresses)))
        statuses = tuple(node for node in answers if isinstance(node, Status))
        survey = Survey(
            statuses, tuple(node for node in answers if isinstance(node, UnreachableReason))
        )
        cluster = find_main_cluster_id(statuses)
        claimants = (node for node in statuses if node.active_since and node.cluster == cluster)
        if active := max(claimants, key=lambda node: node.last_index, default=None):
            survey = replace(survey, active=active)
            survey = survey if why_unusable(active) else self._add_member_list(survey, active)
        with_ids = {node: _fill_in_node_id(node, survey.peers) for node in survey.statuses}
        return replace(
            survey, statuses=tuple(with_ids.values()), active=active and with_ids[active]
        )

    def _query_node(self, address: str) -> Status | UnreachableReason:
        """Return a node's status, or why it couldn't be read."""
        try:
            return self._read_status(address)
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except Denied as error:
            return UnreachableReason(f"{address}: {error}", denied=(address, str(error)))
        except CallFailed as error:
            sent_plaintext = not (isinstance(error, NotSent) or self._client.access.speaks_tls)
            needs_tls = sent_plaintext and speaks_tls(
                address, self._client.port, REQUEST_SECONDS / 4
            )
            hint = _PROXY_PROTOCOL if isinstance(error, Closed) and not needs_tls else ""
            return UnreachableReason(
                f"{address}: {error}{hint}",
                tls_at=address if needs_tls else "",
                refused=error.status if isinstance(error, Failed) else 0,
            )
        except _PARSE_ERRORS:
            return UnreachableReason(
                f"{address}: could not parse the response (check that the server is Vault)"
            )

    def _read_status(self, address: str) -> Status:
        reply = self._client.call_without_token(address, "sys/seal-status")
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
        leader = self._client.call_without_token(address, "sys/leader").body
        is_active = leader["is_self"] is True
        return replace(
            status,
            cluster=str(seal.get("cluster_id") or ""),
            follows=str(leader.get("leader_cluster_address") or (_REDACTED if is_active else "")),
            active_since=str(leader["active_time"]) if is_active else "",
            last_index=int(leader.get("raft_committed_index") or 0),  # Vault misnames this key
            applied_index=int(leader.get("raft_applied_index") or 0),
        )

    def _add_member_list(self, survey: Survey, active: Status) -> Survey:
        """Add the active node's member list to the survey, confirm it with a write, and check which
        standbys apply that write. If the list can't be confirmed, record why."""
        address = active.address
        try:
            self._check_capabilities(address)
            survey = replace(survey, peers=self._read_peers(address), term=self._read_term(address))
            self._client.call_with_token(
                address, _CUBBYHOLE, {"purpose": "confirms the member list"}
            )
            if self._read_peers(address) == survey.peers and self._is_still_active(active):
                nodes = {node.address: node for node in survey.statuses}
                statuses = in_parallel(
                    lambda node_address: self._verify_replication(nodes[node_address], active),
                    list(nodes),
                )
                return replace(survey, statuses=tuple(statuses))
            why = "the member list or the leader changed during the check"
        except Denied as error:
            if self._is_still_active(active):
                return replace(survey, peers=(), denied=str(error))
            why = "the node is no longer active"
        except CallFailed as error:
            why = str(error)
        except _PARSE_ERRORS:
            why = "the response could not be parsed"
        return replace(
            survey, unconfirmed=f"A quorum did not confirm the member list from {address} ({why})."
        )

    def _verify_replication(self, node: Status, active: Status) -> Status:
        """Return a standby's status, with ``follows`` cleared unless it soon applies an entry that
        was written after ``active`` responded. Nodes that can't be following ``active`` are
        unchanged.

        A standby's own report isn't enough: it reads the active node's name from disk, even if that
        node can't reach it. This test also works if ``redact_addresses`` hides the name on either
        side.
        """
        may_follow = node.follows in ("", active.follows) or active.follows == _REDACTED
        if node is active or node.cluster != active.cluster or not may_follow:
            return node
        deadline = time.monotonic() + _REPLICATION_SECONDS
        while node.applied_index <= active.last_index:
            if time.monotonic() >= deadline:
                return replace(node, follows="")
            time.sleep(_POLL_SECONDS)
            latest = self._query_node(node.address)
            node = latest if isinstance(latest, Status) else node
        return replace(node, follows=active.follows)

    def _is_still_active(self, active: Status) -> bool:
        latest = self._query_node(active.address)
        return isinstance(latest, Status) and latest.active_since == active.active_since

    def _check_capabilities(self, address: str) -> None:
        """Raise ``Denied`` now if the token lacks a capability that a deployment would need
        later."""
        needed = _REQUIRED_CAPABILITIES | (_MANAGED_CAPABILITIES if self._managed else {})
        granted = self._client.call_with_token(
            address, "sys/capabilities-self", {"paths": list(needed)}
        )
        missing = [
            f"{capability} on {path}"
            for path, capabilities in needed.items()
            for capability in capabilities
            if not {capability, "root"} & set(granted[path])
        ]
        if missing:
            raise Denied(
                f"The Vault token is missing these capabilities: {', '.join(missing)}. Attach the "
                "policy in docs/servers/vault.md."
            )

    def _read_peers(self, address: str) -> tuple[Peer, ...]:
        return tuple(
            Peer(str(server["node_id"]), endpoint(server["address"])[0], server["voter"] is True)
            for server in self._client.call_with_token(address, _MEMBERS_PATH)["config"]["servers"]
        )

    def _read_term(self, address: str) -> int:
        """Return the Raft term, or 0. Only autopilot reports it, and may be off or still
        starting."""
        try:
            state = self._client.call_with_token(address, _AUTOPILOT_PATH)
            return int(state["servers"][state["leader"]]["last_term"])
        except Failed, KeyError:
            return 0

    # Changing

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Tell the node to join. Autopilot gives it a vote when it has been stable for a while."""
        action = f"add {address} to the cluster"
        survey, active = self._require_confirmed_survey(action, [*via, address])
        node = next((status for status in survey.statuses if status.address == address), None)
        if node is None:
            raise Transient(f"Cannot {action}: {self.why_unreachable(address)}. {RETRY_ADVICE}")
        is_listed = any(peer.node_id == node.node_id for peer in survey.peers)
        if is_listed and node.initialized:
            return
        if why := why_unusable(node) or _why_not_admitted(node, active, is_listed):
            raise ChangeRefused(f"Cannot {action}: the node {why}")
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
                body["leader_tls_servername"] = name_at(
                    host, port, SLOW_REQUEST_SECONDS, access.security
                )
            self._client.call_without_token(address, f"{RAFT}/join", body, SLOW_REQUEST_SECONDS)
        except CallFailed as error:
            raise Transient(f"Cannot {action}: {error}. {RETRY_ADVICE}") from None

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Refuse: Vault has no such call."""
        action = f"promote member {raft_id}"
        self._require_confirmed_survey(action, via)
        raise ChangeRefused(f"Cannot {action}: only Vault's autopilot can promote members")

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Make the active node step down, unless it's ``raft_id``. Vault may then elect any voter,
        so every member must be ready to lead."""
        action = f"transfer leadership to member {raft_id}"
        survey, active = self._require_confirmed_survey(action, via)
        if active.node_id == raft_id:
            return
        if all(peer.node_id != raft_id for peer in survey.peers):
            raise ChangeRefused(f"Cannot {action}: member not found")
        if older := survey.list_older_voters():
            raise ChangeRefused(
                f"Cannot {action}: Vault could elect any voter, and {older[0].address} "
                f"{why_older(older[0], active)}"
            )
        # Raft picks the voter with the longest log. That may be a sealed one that has just joined,
        # or one whose version we do not know because it was not asked.
        if len(survey.list_working_voters()) < len(survey.peers):
            raise Transient(
                f"Cannot {action}: Vault could elect any voter, "
                f"and only {len(survey.list_working_voters())} "
                f"of {len(survey.peers)} members are ready to take over. {RETRY_ADVICE}"
            )
        if self._read_seconds_active(action, active) <= _PAUSE_AFTER_STEP_DOWN:
            raise Transient(
                f"Cannot {action} yet: {active.address} has just become active, and the previous "
                f"active node cannot take over again for {_PAUSE_AFTER_STEP_DOWN:g} s. "
                f"{RETRY_ADVICE}"
            )
        self._send_change(action, active, _STEP_DOWN, {})
        # Vault answers before it steps down, and the caller would ask again.
        deadline = time.monotonic() + REQUEST_SECONDS
        while time.monotonic() < deadline and self._is_still_active(active):
            time.sleep(_POLL_SECONDS)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it's the leader or the other voters would lack a healthy quorum.
        Vault itself checks neither."""
        action = f"remove member {raft_id}"
        survey, active = self._require_confirmed_survey(action, via)
        if all(peer.node_id != raft_id for peer in survey.peers):
            return
        if active.node_id == raft_id:
            raise ChangeRefused(
                f"Cannot {action}: that member is now the leader. Check the cluster's status first"
            )
        voters = sum(peer.votes and peer.node_id != raft_id for peer in survey.peers)
        working = sum(node.node_id != raft_id for node in survey.list_working_voters())
        if working < quorum(voters):
            raise Transient(
                f"Cannot {action}: only {working} of the other {voters} voters are healthy. "
                f"{RETRY_ADVICE}"
            )
        self._send_change(action, active, _REMOVE_PATH, {"server_id": raft_id})

    def _require_confirmed_survey(self, action: str, via: Sequence[str]) -> tuple[Survey, Status]:
        """Survey all members before a change, and return the survey and the active node.

        Raises ``ChangeRefused`` for an unsupported cluster, and ``Transient`` for an unconfirmed
        list.
        """
        self._client.access.refresh()
        via = [*via, *self._known]
        survey = self._survey_nodes(via)
        silent_hosts = {peer.host for peer in survey.peers if not survey.find_status(peer.node_id)}
        if unqueried_hosts := silent_hosts - set(via):
            survey = self._survey_nodes([*via, *sorted(unqueried_hosts)])
        view = build_view(survey, managed=self._managed)
        if view.unsupported:
            raise ChangeRefused(f"Cannot {action}. {' '.join(view.unsupported)}")
        if not (survey.active and survey.confirmed):
            raise Transient(f"Cannot {action}. {view.unknown[0]} {RETRY_ADVICE}")
        return survey, survey.active

    def _read_seconds_active(self, action: str, active: Status) -> float:
        """Return a lower bound on how long the node has been active, by its own clock."""
        try:
            now = self._client.call_without_token(active.address, "sys/health").body[
                "server_time_utc"
            ]
            return int(now) - datetime.fromisoformat(active.active_since).timestamp()
        except (CallFailed, *_PARSE_ERRORS) as error:
            raise Transient(f"Cannot {action}: {active.address}: {error}. {RETRY_ADVICE}") from None

    def _send_change(self, action: str, active: Status, path: str, body: Json) -> None:
        try:
            self._client.call_with_token(active.address, path, body, SLOW_REQUEST_SECONDS)
        except Denied as error:
            raise ChangeRefused(f"Cannot {action}. {error}") from None
        except CallFailed as error:
            raise Transient(f"Cannot {action}: {active.address}: {error}. {RETRY_ADVICE}") from None


def _why_not_admitted(node: Status, active: Status, is_listed: bool) -> str:
    """Return why a node must not join, or an empty string. ``is_listed`` means that its ID is
    already in the member list."""
    if is_listed:
        return (
            f"has the same node_id as member {node.node_id}, so it would vote immediately with an "
            "empty log. Omit node_id so that Vault generates a new one"
        )
    if node.initialized:
        return "has data from another cluster or a previous member. Start it with an empty disk"
    if node.seal != active.seal:
        return f"uses the {node.seal} seal type, but the cluster uses {active.seal}"
    return why_older(node, active) if is_older(node.version, active.version) else ""


def _fill_in_node_id(node: Status, peers: Sequence[Peer]) -> Status:
    """If a node doesn't report its ID, use the ID of the only member at its address, provided that
    the node has a member's data. Otherwise, use a placeholder."""
    if node.node_id:
        return node
    host = endpoint(node.address)[0]
    candidates = peers if node.initialized and not node.removed else ()
    matching_ids = [peer.node_id for peer in candidates if host in _resolve_host(peer.host)]
    return replace(
        node, node_id=matching_ids[0] if len(matching_ids) == 1 else f"unknown ({node.address})"
    )


def _resolve_host(host: str) -> set[str]:
    """Return the host itself, and any IP addresses that it resolves to."""
    try:
        records = () if normalize_ip(host) else socket.getaddrinfo(host, None)
    except OSError, UnicodeError:
        records = ()
    return {host, *(str(socket_address[0]) for *_, socket_address in records)}
