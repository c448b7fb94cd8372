"""Parses etcd's JSON into domain objects.

In protobuf's JSON mapping, ids and indexes are decimal strings, and a field with its default value
is left out: no ``leader`` means that there is none, no ``isLearner`` means a voter. Anything that
does not fit raises ``ValueError``: then something else than etcd has answered.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from quorumshift.adapters.connection import LOCALHOST, LONGEST_TEXT
from quorumshift.domain.cluster.observation import MemberStatus, RaftMember, RaftRole
from quorumshift.servers.statuses import NodeStatus, ip_address, voters_of

Peers = Mapping[tuple[str, int | None], str]
"""Host and port of a peer URL → the address of that node, with its port for clients."""
OLDEST = (3, 5)
"""The first version that confirms a member list by a quorum: ``linearizable`` is new in it."""
_REPLICA = "read-replica"
"""In the name of a learner that is kept on purpose. etcd's members have no other label."""
_NO_LEADER = "etcdserver: no leader"
_ALARM = re.compile(r"(?:memberID:(\d+) +)?alarm:(\w+)")
"""The protobuf library of 3.7 writes one space or two, by a hash of the binary. The id 0 is left
out: the alarm then is the whole cluster's."""
_NO_ROOM = "has a NOSPACE alarm because its database exceeds --quota-backend-bytes"
# Do not reword: the guard stores this in `earlier_alarms`, so new text would look like a new alarm.
_REMEDIES = {
    "NOSPACE": "its space is used up; compact and defragment, then `etcdctl alarm disarm`",
    "CORRUPT": "its data differ from the others'; replace that member, then `etcdctl alarm disarm`",
}


@dataclass(frozen=True, slots=True)
class EtcdStatus(NodeStatus):
    """One etcd node's own status.

    ``version``: of etcd.
    ``refusal``: its refusal of our user, or of a request without one; empty: none; ``None``:
    it did not respond.
    """

    version: str = ""
    refusal: str | None = ""

    @property
    def confirms(self) -> bool:
        """Whether the node can read the member list through a quorum. An unreadable version counts
        as an old one."""
        return release(self.version) >= OLDEST and not self.report.learns


def release(version: str) -> tuple[int, ...]:
    """Return ``(3, 5, 10)`` for ``3.5.10``; empty if the text is no version."""
    found = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    return tuple(map(int, found.groups())) if found else ()


def read_status(
    address: str,
    status: Mapping[str, Any],
    members: tuple[RaftMember, ...] | None,
    *,
    refusal: str | None = "",
) -> EtcdStatus:
    """Read a status. Its ``raftIndex`` is the last index that the node knows to be committed, not
    the end of its log; its ``raftTerm`` is the term of the last entry that it has applied."""
    header = status.get("header")
    if not isinstance(header, dict) or not number(header.get("member_id")):
        raise ValueError("the response is not a valid etcd status")
    leader = number(status.get("leader"))
    own = str(number(header["member_id"]))
    report = MemberStatus(
        raft_id=own,
        term=number(status.get("raftTerm")),
        leader=str(leader) if leader else None,
        last_index=number(status.get("raftIndex")),
        applied_index=number(status.get("raftAppliedIndex")),
        voters=None if members is None else voters_of(members),
        alarms=_alarms(status.get("errors")),
        learns=bool(status.get("isLearner")),
        damaged=_named(status.get("errors"), "CORRUPT"),
        no_space_reason=_NO_ROOM if own in _named(status.get("errors"), "NOSPACE") else "",
        cluster=str(number(header.get("cluster_id"))),
    )
    version = str(status.get("version") or "")[:LONGEST_TEXT]
    return EtcdStatus(address, report.cluster, report, members, version, refusal)


def _alarms(errors: Any) -> tuple[str, ...]:
    """The errors in a status, without a missing leader, which is reported elsewhere."""
    if errors is None:
        return ()
    if not isinstance(errors, list):
        raise ValueError("the errors field in the status is not a list")
    found = []
    for text in (str(error)[:LONGEST_TEXT] for error in errors):
        if alarm := _ALARM.match(text):
            remedy = _REMEDIES.get(alarm[2], "read that node's log")
            found.append(f"alarm {alarm[2]} of member {alarm[1] or 0} ({remedy})")
        elif text.strip() != _NO_LEADER:
            found.append(f"{text!r}")
    return tuple(sorted(found))


def _named(errors: Any, alarm: str) -> tuple[str, ...]:
    """The ids of the members that have this alarm."""
    found = (_ALARM.match(str(error)) for error in errors or ())
    return tuple(sorted(one[1] or "0" for one in found if one and one[2] == alarm))


def read_members(body: Mapping[str, Any], peers: Peers | None = None) -> tuple[RaftMember, ...]:
    """Read a member list. The addresses are from the peer URLs, because a member that has not
    started has no name and no client URL. ``peers``: the nodes that go by another address."""
    listed = body.get("members")
    if not isinstance(listed, list) or not listed:
        raise ValueError("the response contains no member list")
    members = []
    for entry in listed:
        urls = entry.get("peerURLs") if isinstance(entry, dict) else None
        url = urlsplit(str(urls[0]) if isinstance(urls, list) and urls else "")
        host = url.hostname
        raft_id = number(entry.get("ID")) if host else 0
        if not host or not raft_id:
            raise ValueError("a member has no ID or peer URL")
        role = RaftRole.LEARNER if entry.get("isLearner") else RaftRole.VOTER
        replica = role is RaftRole.LEARNER and _REPLICA in str(entry.get("name"))
        address = ip_address(host) or host
        if peers:
            peer = (LOCALHOST if host == "localhost" else address, url.port)
            address = peers.get(peer, address)
        members.append(RaftMember(str(raft_id), address, role, replica))
    return tuple(members)


def peer_scheme(body: Mapping[str, Any]) -> str:
    """``http`` or ``https``: how the members of this list reach each other. Raises
    ``ValueError``."""
    read_members(body)
    return "https" if body["members"][0]["peerURLs"][0].startswith("https:") else "http"


def number(value: Any) -> int:
    """A 64-bit number in protobuf's JSON: a decimal string, or nothing for 0."""
    if value is None:
        return 0
    if isinstance(value, int | str):
        return int(value)
    raise ValueError(f"expected a number, not {type(value).__name__}")
