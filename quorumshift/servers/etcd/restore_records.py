"""Records a restore in etcd's member list, and reads the record back.

The mark is a learner and the fence is a voter (``domain/recovery/overwrite.py``). Neither ever
starts. Their peer URL is on a loopback address, so etcd's attempts to connect never leave its own
task, and the URL's query holds the details. etcd accepts a query, but no path
(``client/pkg/types/urls.go``).

etcd normally refuses a voter that would cost the quorum, but makes an exception for a cluster with
one member (``IsReadyToAddVotingMember`` in ``server/etcdserver/api/membership/cluster.go``).
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

from quorumshift.domain.cluster.observation import RaftMember
from quorumshift.domain.cluster.unfinished_restore import Fence, UnfinishedRestore
from quorumshift.servers.etcd.view import EtcdStatus, Peers, parse_members
from quorumshift.servers.statuses import voters_of

_HOST = "127.255.255.254"
_SNAPSHOT_KEY = "quorumshift-restore"


@dataclass(frozen=True, slots=True)
class MemberList:
    """etcd's member list.

    ``members``: the real members.
    ``restore``: the restore that the other entries record, if any.
    ``record_ids``: the Raft IDs of those other entries.
    """

    members: tuple[RaftMember, ...]
    restore: UnfinishedRestore | None = None
    record_ids: tuple[str, ...] = ()


def build_mark_request(scheme: str, snapshot: str, at: int) -> dict[str, object]:
    """Build the body of the request that adds the mark. ``at`` is the time in epoch seconds."""
    query = urlencode({_SNAPSHOT_KEY: snapshot, "began": at})
    return {"peerURLs": [f"{scheme}://{_HOST}:1?{query}"], "isLearner": True}


def build_fence_request(scheme: str, snapshot: str, fence: Fence) -> dict[str, object]:
    """Build the body of the request that adds the fence."""
    details = {_SNAPSHOT_KEY: snapshot, "target": fence.target, "undo": fence.undo, "at": fence.at}
    return {"peerURLs": [f"{scheme}://{_HOST}:2?{urlencode(details)}"]}


def parse_member_list(body: Mapping[str, Any], peers: Peers | None = None) -> MemberList:
    """Parse a member list, and separate a restore's entries from the real members. Raises
    ``ValueError``."""
    members, record_ids = [], []
    snapshot, fence, began = "", None, 0
    for member, entry in zip(parse_members(body, peers), body["members"], strict=True):
        details = dict(parse_qsl(urlsplit(str(entry["peerURLs"][0])).query))
        if _SNAPSHOT_KEY not in details:
            members.append(member)
            continue
        snapshot = details[_SNAPSHOT_KEY]
        record_ids.append(member.raft_id)
        began = int(details.get("began", began))
        if "target" in details:
            fence = Fence(details["target"], details.get("undo", ""), int(details.get("at", 0)))
    if not snapshot:
        return MemberList(tuple(members))
    # With a second real voter, the cluster could still have a quorum, so it isn't fenced.
    is_fenced = fence is not None and len(voters_of(members)) == 1
    restore = UnfinishedRestore(snapshot, fence if is_fenced else None, began=began)
    return MemberList(tuple(members), restore, tuple(record_ids))


def attach_restore(status: EtcdStatus, restore: UnfinishedRestore | None) -> EtcdStatus:
    """Add the restore in a node's own member list to its status. If the list is fenced and has this
    node as its voter, the node is the holder."""
    if restore and restore.fence:
        is_holder = status.report.voters == frozenset({status.report.raft_id})
        fence = replace(restore.fence, holder=status.address, holder_id=status.report.raft_id)
        restore = replace(restore, fence=fence if is_holder else None)
    return replace(status, restore=restore)
