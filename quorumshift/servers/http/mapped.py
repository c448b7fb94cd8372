"""A client for a service's existing admin API, as mapped by ``[raft.http]``.

Responses are translated into our standard HTTP contract, and confirmed in the same way. Such an API
guarantees nothing about changes: repeating one may do harm, and 200 may only mean *started*. So a
change is sent only if a confirmed view shows that it's needed, and succeeds only if the next view
shows its effect.

A change's ``kind`` is ``admit``, ``promote``, ``remove`` or ``transfer``. Its ``target`` is an
address for ``admit``, and a Raft ID otherwise.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import LONGEST_TEXT, Deadline, NoReply, NotSent
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import (
    CHECK_LOG_ADVICE,
    RETRY_ADVICE,
    explain_missing_leader,
    explain_unreachable_transferee,
    refuse_if_leader,
)
from quorumshift.servers.http.config import STATUS_KEYS, AdminApi
from quorumshift.servers.http.control import (
    NOT_TOLD,
    STRANGERS,
    TOKEN,
    UNKNOWN_CALLS,
    HttpRaft,
    HttpStatus,
    read_status,
)
from quorumshift.servers.statuses import (
    UnreachableReason,
    leader_of,
    locate_member,
    normalize_ip,
    voters_of,
)

_ROLES = {
    **dict.fromkeys(("true", "voter"), "voter"),
    **dict.fromkeys(("false", "learner", "nonvoter", "non-voter"), "learner"),
}
_ACTION_TEMPLATES = {
    "admit": "add {} to the cluster",
    "promote": "promote member {}",
    "remove": "remove member {}",
    "transfer": "transfer leadership to member {}",
}


class MappedRaft(HttpRaft):
    """Implements :class:`~quorumshift.ports.raft.RaftControl`. If ``api`` is unsafe for a handover,
    no member list is ever confirmed, so nothing is ever changed."""

    def __init__(
        self, api: AdminApi, port: int, access: Access | None = None, **options: Any
    ) -> None:
        super().__init__(port, access, **options)
        self._api = api

    def admit(self, address: str, via: Sequence[str], *, accepts_data_loss: bool = False) -> None:
        """Add the node at ``address``. If the request uses ``{id}``, the node must be reachable."""
        self._apply_mapped_change("admit", address, via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. The planner has already checked that the learner has caught
        up."""
        self._apply_mapped_change("promote", raft_id, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        self._apply_mapped_change("remove", raft_id, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads."""
        self._apply_mapped_change("transfer", raft_id, via)

    def _apply_mapped_change(self, kind: str, target: str, via: Sequence[str]) -> None:
        """Send a change to the leader unless it's already in effect, and verify the result.

        Raises ``ChangeRefused`` if a retry can't help, and ``Transient`` if it might.
        """
        action = _ACTION_TEMPLATES[kind].format(target)
        if self._api.static and kind != "transfer":
            raise ChangeRefused(
                f"Cannot {action}: the member list is read-only with static membership"
            )
        view = self.observe(via)
        if _is_change_visible(view, kind, target):
            return
        if kind not in self._api.table:
            raise ChangeRefused(
                f"Cannot {action}: no request is configured for this change. Set raft.http.{kind}"
            )
        _, leader = locate_member(leader_of(view), view)
        if view.membership is not MemberListSource.CONFIRMED or not leader:
            queried = ", ".join(via) or "no nodes"
            raise Transient(
                f"Cannot {action} (queried {queried}): "
                f"{explain_missing_leader(view)} {RETRY_ADVICE}"
            )
        id_and_address = (
            self._identify_new_node(target)
            if kind == "admit"
            else self._validate_target_member(kind, target, view)
        )
        try:
            method, path, body = self._api.request(kind, *id_and_address)
        except ValueError:
            raise ChangeRefused(
                f"Cannot {action}: inserting the member ID makes the request body invalid JSON. "
                f"Put {{id}} in quotes in raft.http.{kind}"
            ) from None
        try:
            response = self._call(method, leader, path, body, self._timeout)
            status = response.status
            outcome = f"{leader} returned {response} for {method} {path}"
        except (NotSent, NoReply) as error:
            status = 0
            outcome = f"{leader}: {error}"
        if _is_change_visible(self.observe([*via, leader]), kind, target):
            return
        if status in STRANGERS:  # 401 or 403
            raise ChangeRefused(f"Cannot {action}: {outcome}. {TOKEN}")
        if status in UNKNOWN_CALLS:  # such as 404 or 405
            raise ChangeRefused(f"Cannot {action}: {outcome}. Fix raft.http.{kind}")
        if self._api.is_permanent_rejection(status):
            raise ChangeRefused(f"Cannot {action}: {outcome}. {CHECK_LOG_ADVICE}")
        raise Transient(
            f"Cannot {action}: {outcome}, and the change is not visible in the cluster. "
            f"{RETRY_ADVICE}"
        )

    def _identify_new_node(self, address: str) -> tuple[str, str]:
        """Return the ID and address of a node to admit. The ID is fetched only if the request uses
        it, and is otherwise empty. Raises ``Transient`` if the node doesn't report one."""
        if "{id}" not in self._api.table["admit"]:
            return "", address
        try:
            response = self._call("GET", address, self._api.path("id"), {}, self._timeout)
            raft_id = _normalize_id(self._api.select_value("id", response.body))
            if not (raft_id and isinstance(raft_id, str)):
                raise ValueError("no ID assigned yet")
        except (NotSent, NoReply, ValueError) as error:
            raise Transient(
                f"Cannot add {address} to the cluster: the node did not report its ID ({error}). "
                f"{RETRY_ADVICE}"
            ) from None
        return raft_id, address

    def _validate_target_member(self, kind: str, raft_id: str, view: RaftView) -> tuple[str, str]:
        """Check that the change is safe for this member, and return the member's ID and address.

        A server that follows our contract makes these checks itself, but a mapped API may not.
        """
        action = _ACTION_TEMPLATES[kind].format(raft_id)
        address = next(
            (member.address for member in view.members if member.raft_id == raft_id), None
        )
        if address is None:
            raise ChangeRefused(f"Cannot {action}: member not found. {CHECK_LOG_ADVICE}")
        if kind == "remove":
            refuse_if_leader(action, raft_id, view)
        if kind == "transfer" and raft_id not in voters_of(view.members):
            raise ChangeRefused(f"Cannot {action}: the member is not a voter. Promote it first")
        is_address_shared = sum(member.address == address for member in view.members) > 1
        if is_address_shared and "{id}" not in self._api.table[kind]:
            raise ChangeRefused(
                f"Cannot {action}: another member also has the address {address}. Use {{id}} in "
                f"raft.http.{kind} to identify the member"
            )
        if kind != "remove" and (reason := self.why_unreachable(address)):
            if kind == "transfer":
                raise Transient(explain_unreachable_transferee(action, reason))
            raise Transient(
                f"Cannot {action}: could not verify that the member is in sync ({reason}). "
                f"{RETRY_ADVICE}"
            )
        return raft_id, address

    def _read(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        """Fetch each mapped path once, and assemble the node's status from the responses."""
        deadline = Deadline(seconds)
        api = self._api
        paths = {key: api.path(key) for key in STATUS_KEYS if key in api.table}
        body_by_path = {}
        for path in dict.fromkeys(paths.values()):
            response = self._call("GET", address, path, {}, deadline.remaining())
            if not response.ok:
                refused = response.status if response.status in STRANGERS else 0  # 401 or 403
                return UnreachableReason(
                    f"{address} returned {response} for GET {path}", refused=refused
                )
            body_by_path[path] = response.body
        values = {key: api.select_value(key, body_by_path[path]) for key, path in paths.items()}
        return read_status(address, to_contract_status(api, address, values))


def to_contract_status(api: AdminApi, address: str, values: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the values that a node reported to our contract's status. Raises ``ValueError``.

    Unmapped values get stand-ins, which are only good for display: the member list then never
    counts as committed, unless the membership is static.
    """
    if not isinstance(values["members"], list):
        raise ValueError("raft.http.members must point to a list")
    members = [
        {
            "id": _normalize_id(api.select_value("member_id", member)),
            "address": _parse_host(api.select_value("member_address", member)),
            "role": _parse_role(votes),
        }
        for member, votes in zip(
            values["members"], _read_vote_flags(api, values["members"]), strict=True
        )
    ]

    def find_id_at(host: str) -> Any:
        ids = [member["id"] for member in members if member["address"] == host]
        return ids[0] if len(ids) == 1 else None

    leader = _normalize_id(values["leader"])
    if leader not in [member["id"] for member in members]:
        # The API may identify the leader by address. 0, "0" or an empty value means no leader.
        leader = (
            (find_id_at(_parse_host(leader)) or leader)
            if _normalize_number(values["leader"])
            else None
        )
    applied = _normalize_number(values["applied_index"])
    return {
        "id": _normalize_id(values["id"])
        if "id" in values
        else find_id_at(_parse_host(address)) or address,
        "cluster": _normalize_id(values.get("cluster", NOT_TOLD)),
        "term": _normalize_number(values.get("term", 0)),
        "leader": leader,
        "lastIndex": _normalize_number(values["last_index"]),
        "appliedIndex": applied,
        "members": members,
        "membersCommitted": not api.list_handover_risks()
        and _is_membership_committed(_normalize_number(values.get("committed", True)), applied),
    }


def _is_membership_committed(value: Any, applied_index: Any) -> bool:
    """Whether the member list is committed. ``value`` is a boolean, or the list's log index.

    Index 0 is an error, because hashicorp/raft reports 0 for every configuration
    (``GetConfiguration().Index()``, seen with 1.1.2).
    """
    if isinstance(value, bool):
        return value
    if not (isinstance(value, int) and value > 0):
        raise ValueError("raft.http.committed must point to true, false or an index above 0")
    return isinstance(applied_index, int) and value <= applied_index


def _is_change_visible(view: RaftView, kind: str, target: str) -> bool:
    """Whether the view is confirmed by a quorum and shows the change's effect."""
    visible_by_kind = {
        "admit": target in {member.address for member in view.members},
        "promote": target in voters_of(view.members),
        "remove": target not in {member.raft_id for member in view.members},
        "transfer": target == leader_of(view),
    }
    return view.membership is MemberListSource.CONFIRMED and visible_by_kind[kind]


def _read_vote_flags(api: AdminApi, members: Sequence[Any]) -> list[Any]:
    """Return each member's ``member_votes`` value, or ``False`` where the field is missing.

    Go's ``omitempty`` and proto3 omit ``false``. But a wrong pointer also finds nothing, so a
    missing field is an error unless another member has ``true``.
    """
    flags = []
    lookup_error = None
    for member in members:
        try:
            flags.append(api.select_value("member_votes", member))
        except ValueError as error:
            flags.append(False)
            lookup_error = error
    if lookup_error and not any(flag is True for flag in flags):
        raise lookup_error
    return flags


def _parse_role(value: Any) -> str:
    """Parse a role. An unknown one is an error: a voter must never be taken for a learner."""
    word = str(value).lower()
    if word not in _ROLES:
        raise ValueError(
            f"raft.http.member_votes points to {word[:LONGEST_TEXT]!r}, but the value must be one "
            f"of {', '.join(_ROLES)}"
        )
    return _ROLES[word]


def _parse_host(value: Any) -> str:
    """Extract the host from an address that may include a scheme and a port."""
    text = str(value)
    host = normalize_ip(text) or urlsplit(text if "//" in text else f"//{text}").hostname or text
    return normalize_ip(host) or host


def _normalize_id(value: Any) -> Any:
    """Convert an integer ID to a string. Leave other values, including booleans, for later
    validation."""
    return str(value) if type(value) is int else value


def _normalize_number(value: Any) -> Any:
    """Convert a string of digits to an integer. Leave other values for later validation."""
    return int(value) if isinstance(value, str) and re.fullmatch("[0-9]+", value) else value
