"""A service that is asked through an admin API of its own, as ``[raft.http]`` maps it.

Its answers are translated into our HTTP contract, and confirmed in the same way. Such an API has
promised nothing about changes: a repetition may do harm, and 200 may only mean *begun*. So a change
is sent only if a confirmed view shows that it is due, and is made when the next view shows it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import LONGEST_TEXT, Deadline, NoReply, NotSent
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import (
    LOOK_AGAIN,
    READ_THE_LOG,
    no_leader,
    refuse_if_leader,
    stalls,
)
from quorumshift.servers.http.config import FACTS, AdminApi
from quorumshift.servers.http.control import (
    NOT_TOLD,
    STRANGERS,
    TOKEN,
    UNKNOWN_CALLS,
    HttpRaft,
    HttpStatus,
    read_status,
)
from quorumshift.servers.statuses import UnreachableReason, find, ip_address, leader_of, voters_of

_ROLES = {
    **dict.fromkeys(("true", "voter"), "voter"),
    **dict.fromkeys(("false", "learner", "nonvoter", "non-voter"), "learner"),
}
_WHAT = {
    "admit": "add {} to the cluster",
    "promote": "promote member {}",
    "remove": "remove member {}",
    "transfer": "transfer leadership to member {}",
}


class MappedRaft(HttpRaft):
    """Implements :class:`~quorumshift.ports.RaftControl`. Through an ``api`` that has gaps no
    member list is ever confirmed, and so nothing is ever changed."""

    def __init__(self, api: AdminApi, port: int, access: Access | None = None, **more: Any) -> None:
        super().__init__(port, access, **more)
        self._api = api

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Make the node at ``address`` a member. It must answer if the call needs its id."""
        self._change("admit", address, via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. The planner has seen that it has the log."""
        self._change("promote", raft_id, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        self._change("remove", raft_id, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads."""
        self._change("transfer", raft_id, via)

    def _change(self, kind: str, whom: str, via: Sequence[str]) -> None:
        what = _WHAT[kind].format(whom)
        if self._api.static and kind != "transfer":
            raise ChangeRefused(
                f"Cannot {what}: the member list is read-only with static membership"
            )
        view = self.observe(via)
        if _shows(view, kind, whom):
            return
        if kind not in self._api.table:
            raise ChangeRefused(
                f"Cannot {what}: no request is configured for this change. Set raft.http.{kind}"
            )
        _, leader = find(leader_of(view), view)
        if view.membership is not MemberListSource.CONFIRMED or not leader:
            asked = ", ".join(via) or "no nodes"
            raise Transient(f"Cannot {what} (queried {asked}): {no_leader(view)} {LOOK_AGAIN}")
        node = self._newcomer(whom) if kind == "admit" else self._member(kind, whom, view)
        try:
            method, path, body = self._api.request(kind, *node)
        except ValueError:
            raise ChangeRefused(
                f"Cannot {what}: inserting the member ID makes the request body invalid JSON. Put "
                f"{{id}} in quotes in raft.http.{kind}"
            ) from None
        try:
            response = self._call(method, leader, path, body, self._timeout)
            status, outcome = response.status, f"{leader} returned {response} for {method} {path}"
        except (NotSent, NoReply) as error:
            status, outcome = 0, f"{leader}: {error}"
        if _shows(self.observe([*via, leader]), kind, whom):
            return
        if status in STRANGERS:
            raise ChangeRefused(f"Cannot {what}: {outcome}. {TOKEN}")
        if status in UNKNOWN_CALLS:
            raise ChangeRefused(f"Cannot {what}: {outcome}. Fix raft.http.{kind}")
        if self._api.means_never(status):
            raise ChangeRefused(f"Cannot {what}: {outcome}. {READ_THE_LOG}")
        raise Transient(
            f"Cannot {what}: {outcome}, and the change is not visible in the cluster. {LOOK_AGAIN}"
        )

    def _newcomer(self, address: str) -> tuple[str, str]:
        """Id and address of a node that is no member. Raises ``Transient``."""
        if "{id}" not in self._api.table["admit"]:
            return "", address
        try:
            response = self._call("GET", address, self._api.path("id"), {}, self._timeout)
            raft_id = _name(self._api.pick("id", response.body))
            if not (raft_id and isinstance(raft_id, str)):
                raise ValueError("no ID assigned yet")
        except (NotSent, NoReply, ValueError) as error:
            raise Transient(
                f"Cannot add {address} to the cluster: the node did not report its ID ({error}). "
                f"{LOOK_AGAIN}"
            ) from None
        return raft_id, address

    def _member(self, kind: str, raft_id: str, view: RaftView) -> tuple[str, str]:
        """Id and address of a member. Raises what a node that keeps the contract would answer."""
        what = _WHAT[kind].format(raft_id)
        address = next((one.address for one in view.members if one.raft_id == raft_id), None)
        if address is None:
            raise ChangeRefused(f"Cannot {what}: member not found. {READ_THE_LOG}")
        if kind == "remove":
            refuse_if_leader(what, raft_id, view)
        if kind == "transfer" and raft_id not in voters_of(view.members):
            raise ChangeRefused(f"Cannot {what}: the member is not a voter. Promote it first")
        shared = sum(one.address == address for one in view.members) > 1
        if shared and "{id}" not in self._api.table[kind]:
            raise ChangeRefused(
                f"Cannot {what}: another member also has the address {address}. Use {{id}} in "
                f"raft.http.{kind} to identify the member"
            )
        if kind != "remove" and (why := self.why_unreachable(address)):
            behind = (
                f"Cannot {what}: could not verify that the member is in sync ({why}). {LOOK_AGAIN}"
            )
            raise Transient(stalls(what, why) if kind == "transfer" else behind)
        return raft_id, address

    def _read(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        deadline, api = Deadline(seconds), self._api
        paths = {fact: api.path(fact) for fact in FACTS if fact in api.table}
        answers = {}
        for path in dict.fromkeys(paths.values()):
            response = self._call("GET", address, path, {}, deadline.remaining())
            if not response.ok:
                refused = response.status if response.status in STRANGERS else 0
                return UnreachableReason(
                    f"{address} returned {response} for GET {path}", refused=refused
                )
            answers[path] = response.body
        facts = {fact: api.pick(fact, answers[path]) for fact, path in paths.items()}
        return read_status(address, as_agreed(api, address, facts))


def as_agreed(api: AdminApi, address: str, facts: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a node's response to the contract's status. Raises ``ValueError``.

    What the API does not send is made up, to be read only: the list then never counts as committed,
    unless the membership is static.
    """
    if not isinstance(facts["members"], list):
        raise ValueError("raft.http.members must point to a list")
    members = [
        {
            "id": _name(api.pick("member_id", one)),
            "address": _host(api.pick("member_address", one)),
            "role": _role(votes),
        }
        for one, votes in zip(facts["members"], _votes(api, facts["members"]), strict=True)
    ]

    def id_at(host: str) -> Any:
        there = [one["id"] for one in members if one["address"] == host]
        return there[0] if len(there) == 1 else None

    leader = _name(facts["leader"])
    if leader not in [one["id"] for one in members]:
        leader = (id_at(_host(leader)) or leader) if _number(facts["leader"]) else None
    applied = _number(facts["applied_index"])
    return {
        "id": _name(facts["id"]) if "id" in facts else id_at(_host(address)) or address,
        "cluster": _name(facts.get("cluster", NOT_TOLD)),
        "term": _number(facts.get("term", 0)),
        "leader": leader,
        "lastIndex": _number(facts["last_index"]),
        "appliedIndex": applied,
        "members": members,
        "membersCommitted": not api.gaps()
        and _committed(_number(facts.get("committed", True)), applied),
    }


def _committed(value: Any, applied: Any) -> bool:
    """Whether the configuration is committed. ``value``: a boolean, or its index. hashicorp/raft
    sends 0 for every configuration (``GetConfiguration().Index()``, seen with 1.1.2), so that
    proves nothing."""
    if isinstance(value, bool):
        return value
    if not (isinstance(value, int) and value > 0):
        raise ValueError("raft.http.committed must point to true, false or an index above 0")
    return isinstance(applied, int) and value <= applied


def _shows(view: RaftView, kind: str, whom: str) -> bool:
    shown = {
        "admit": whom in {one.address for one in view.members},
        "promote": whom in voters_of(view.members),
        "remove": whom not in {one.raft_id for one in view.members},
        "transfer": whom == leader_of(view),
    }
    return view.membership is MemberListSource.CONFIRMED and shown[kind]


def _votes(api: AdminApi, members: Sequence[Any]) -> list[Any]:
    """What ``member_votes`` points at in each member. Go's ``omitempty`` and proto3 leave out
    ``false``. But a wrong pointer finds nothing either, so another member must have ``true``."""
    value, missing = [], None
    for one in members:
        try:
            value.append(api.pick("member_votes", one))
        except ValueError as error:
            value.append(False)
            missing = error
    if missing and not any(one is True for one in value):
        raise missing
    return value


def _role(value: Any) -> str:
    """Parse a role. An unknown one is an error: a voter must never be taken for a learner."""
    word = str(value).lower()
    if word not in _ROLES:
        raise ValueError(
            f"raft.http.member_votes points to {word[:LONGEST_TEXT]!r}, but the value must be one "
            f"of {', '.join(_ROLES)}"
        )
    return _ROLES[word]


def _host(value: Any) -> str:
    """The host of an address, which may have a scheme and a port."""
    text = str(value)
    host = ip_address(text) or urlsplit(text if "//" in text else f"//{text}").hostname or text
    return ip_address(host) or host


def _name(value: Any) -> Any:
    return str(value) if type(value) is int else value


def _number(value: Any) -> Any:
    return int(value) if isinstance(value, str) and re.fullmatch("[0-9]+", value) else value
