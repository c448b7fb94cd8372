"""Parses etcd's JSON into domain objects.

In protobuf's JSON mapping, ids and indexes are decimal strings, and a field with its default value
is left out: no ``leader`` means that there is none, no ``isLearner`` means a voter. Anything that
does not fit raises ``ValueError``: the response didn't come from etcd.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from quorumshift.adapters.connection import LOCALHOST, LONGEST_TEXT
from quorumshift.domain.cluster.observation import MemberStatus, RaftMember, RaftRole
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.statuses import NodeStatus, normalize_ip, voters_of

Peers = Mapping[tuple[str, int | None], str]
"""Host and port of a peer URL → the address of that node, with its port for clients."""
MIN_VERSION = (3, 5)
"""The first version that confirms a member list by a quorum: ``linearizable`` is new in it."""
_REPLICA_NAME_MARKER = "read-replica"
"""Marks a permanent learner when it appears in the name, since etcd members have no other label."""
_NO_LEADER = "etcdserver: no leader"
_ALARM = re.compile(r"(?:memberID:(\d+) +)?alarm:(\w+)")
"""Captures an alarm's member ID and type. etcd 3.7's protobuf library writes one space or two,
depending on a hash of the binary. A cluster-wide alarm has the ID 0, which is omitted."""
_NO_SPACE_REASON = "has a NOSPACE alarm because its database exceeds --quota-backend-bytes"
# Do not reword: the guard stores this in `earlier_alarms`, so new text would look like a new alarm.
_REMEDIES = {
    "NOSPACE": "its space is used up; compact and defragment, then `etcdctl alarm disarm`",
    "CORRUPT": "its data differ from the others'; replace that member, then `etcdctl alarm disarm`",
}


@dataclass(frozen=True, slots=True)
class EtcdStatus(NodeStatus):
    """One etcd node's status, including its etcd version.

    ``refusal``: the error with which the node rejected our user, or an anonymous request. It's
    empty if the node accepted the request, and ``None`` if it didn't respond.
    """

    version: str = ""
    refusal: str | None = ""

    @property
    def can_confirm_members(self) -> bool:
        """Whether the node can read the member list through a quorum. An unreadable version counts
        as an old one."""
        return parse_version(self.version) >= MIN_VERSION and not self.report.learns


def parse_status(
    address: str,
    status: Mapping[str, Any],
    members: tuple[RaftMember, ...] | None,
    *,
    refusal: str | None = "",
) -> EtcdStatus:
    """Parse a status response. ``raftIndex`` is the last index that the node knows to be committed,
    not the end of its log. ``raftTerm`` is the term of the last entry that it has applied."""
    header = status.get("header")
    if not isinstance(header, dict) or not parse_int64(header.get("member_id")):
        raise ValueError("the response is not a valid etcd status")
    leader = parse_int64(status.get("leader"))
    own_id = str(parse_int64(header["member_id"]))
    version = str(status.get("version") or "")[:LONGEST_TEXT]
    report = MemberStatus(
        raft_id=own_id,
        term=parse_int64(status.get("raftTerm")),
        leader=str(leader) if leader else None,
        last_index=parse_int64(status.get("raftIndex")),
        applied_index=parse_int64(status.get("raftAppliedIndex")),
        voters=None if members is None else voters_of(members),
        alarms=_describe_alarms(status.get("errors")),
        learns=bool(status.get("isLearner")),
        damaged=_list_member_ids_with_alarm(status.get("errors"), "CORRUPT"),
        no_space_reason=_NO_SPACE_REASON
        if own_id in _list_member_ids_with_alarm(status.get("errors"), "NOSPACE")
        else "",
        cluster=str(parse_int64(header.get("cluster_id"))),
        release=parse_version(version),
    )
    return EtcdStatus(address, report.cluster, report, members, version, refusal)


def _describe_alarms(errors: Any) -> tuple[str, ...]:
    """Describe each alarm or error in a status, except "no leader", which is reported elsewhere."""
    if errors is None:
        return ()
    if not isinstance(errors, list):
        raise ValueError("the errors field in the status is not a list")
    descriptions = []
    for text in (str(error)[:LONGEST_TEXT] for error in errors):
        if alarm := _ALARM.match(text):
            remedy = _REMEDIES.get(alarm[2], "read that node's log")
            descriptions.append(f"alarm {alarm[2]} of member {alarm[1] or 0} ({remedy})")
        elif text.strip() != _NO_LEADER:
            descriptions.append(f"{text!r}")
    return tuple(sorted(descriptions))


def _list_member_ids_with_alarm(errors: Any, alarm: str) -> tuple[str, ...]:
    matches = (_ALARM.match(str(error)) for error in errors or ())
    return tuple(sorted(match[1] or "0" for match in matches if match and match[2] == alarm))


def parse_members(body: Mapping[str, Any], peers: Peers | None = None) -> tuple[RaftMember, ...]:
    """Parse a member list. Addresses come from the peer URLs, because a member that hasn't started
    has no name or client URL. ``peers`` overrides the address for specific peer URLs."""
    entries = body.get("members")
    if not isinstance(entries, list) or not entries:
        raise ValueError("the response contains no member list")
    members = []
    for entry in entries:
        urls = entry.get("peerURLs") if isinstance(entry, dict) else None
        url = urlsplit(str(urls[0]) if isinstance(urls, list) and urls else "")
        host = url.hostname
        raft_id = parse_int64(entry.get("ID")) if host else 0
        if not host or not raft_id:
            raise ValueError("a member has no ID or peer URL")
        role = RaftRole.LEARNER if entry.get("isLearner") else RaftRole.VOTER
        replica = role is RaftRole.LEARNER and _REPLICA_NAME_MARKER in str(entry.get("name"))
        address = normalize_ip(host) or host
        if peers:
            peer = (LOCALHOST if host == "localhost" else address, url.port)
            address = peers.get(peer, address)
        members.append(RaftMember(str(raft_id), address, role, replica))
    return tuple(members)


def parse_peer_scheme(body: Mapping[str, Any]) -> str:
    """Return ``http`` or ``https``, from the first member's peer URL. Raises ``ValueError`` if the
    member list is invalid."""
    parse_members(body)
    return "https" if body["members"][0]["peerURLs"][0].startswith("https:") else "http"


def parse_int64(value: Any) -> int:
    """Parse a 64-bit integer from protobuf's JSON, which uses a decimal string and omits 0."""
    if value is None:
        return 0
    if isinstance(value, int | str):
        return int(value)
    raise ValueError(f"expected a number, not {type(value).__name__}")
