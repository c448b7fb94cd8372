"""etcd 3.5 and later, observed and changed through its JSON gateway or over gRPC.

How its server changes members (``server/etcdserver/server.go``, and seen on 3.5.1):

- It admits nobody while a voter's connection is closed or younger than five seconds (503
  ``unhealthy cluster``, option ``--strict-reconfig-check``). A voter that is frozen or silently cut
  off counts as connected. So etcd's consent does not prove that a change is safe; the planner's own
  rule for the tolerance does. A dead voter is removed at once, a living one only if enough others
  are connected. We believe the first node that refuses: asking the others until one agrees would go
  around a safety rule. Newer servers admit beside a dead voter if enough others are connected
  (docs/servers/etcd.md); the path that the older ones need fits them too.
- Only the leader can move leadership. It drops proposals until the move is done or an election
  timeout has passed, so we do not move it to a node that does not answer.
- It removes its leader like any member, and writes then wait for an election. So we check first.

``ChangeRefused`` means *no*: only another change can make this one possible. ``Transient`` means
*not yet*: a learner is catching up, a connection is too young, an election runs, or a reply was
lost. After a lost reply we observe the cluster before we raise anything.

If a member becomes the leader just after we have checked, it's removed anyway, which causes one
extra election.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from quorumshift.adapters.connection import (
    NoReply,
    NotSent,
    endpoint,
    has_port,
    in_parallel,
    url_host,
)
from quorumshift.adapters.http import JsonResponse
from quorumshift.adapters.launcher_checks import LauncherChecks
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole, RaftView
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.cluster.warnings import DatabaseUsage
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import (
    CHECK_LOG_ADVICE,
    RETRY_ADVICE,
    Change,
    HttpMembershipClient,
    build_membership_test,
    refuse_if_leader,
)
from quorumshift.servers.etcd import KIND
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.config import ETCD_PEER_PORT, ETCD_PORT
from quorumshift.servers.etcd.copies import EtcdCopies
from quorumshift.servers.etcd.nodes import EtcdNodes
from quorumshift.servers.etcd.restore_records import build_fence_request, build_mark_request
from quorumshift.servers.etcd.restored_revisions import LONG_REVISIONS
from quorumshift.servers.etcd.snapshot_file import (
    has_authentication,
    read_compacted_revision,
    read_storage_version,
)
from quorumshift.servers.etcd.view import EtcdStatus, Peers, parse_members
from quorumshift.servers.statuses import UnreachableReason, locate_member, voters_of

_TRANSFER = "/v3/maintenance/transfer-leadership"
_ADD = "/v3/cluster/member/add"
_PROMOTE = "/v3/cluster/member/promote"
_REMOVE = "/v3/cluster/member/remove"
_SIZE_METRIC = "etcd_mvcc_db_total_size_in_bytes"
_QUOTA_METRIC = "etcd_server_quota_backend_bytes"
_USAGE_SECONDS = 2.0
_RESTORE_CHECK_SECONDS = 10.0


class EtcdRaft(HttpMembershipClient):
    """Observes and changes an etcd cluster (implements
    :class:`~quorumshift.ports.raft.Fencing`).

    ``timeout``: seconds for one call to one node. :meth:`observe` takes at most two timeouts,
    however many nodes are unreachable, and a third to test the user's role. Signing in, at all
    voters in parallel, adds up to three seconds. A learner that needs a new token is queried
    afterwards.
    ``peer_port``: the peer port, which is the same on every node.
    ``max_learners``: how many learners the cluster accepts, which etcd doesn't report.
    ``launchers``: calls the tasks' launchers, if they have any.
    ``spare``: the address of a node that will be admitted. If this includes a port, only
    ``peer_port`` distinguishes the node from other members on that host until it has started.
    ``spare_host``: the host in the spare's peer URL. etcd won't join as ``localhost`` if it was
    admitted as ``127.0.0.1``.
    """

    abilities = KIND.abilities

    def __init__(
        self,
        client: EtcdClient | None = None,
        timeout: float = 1.0,
        *,
        peer_port: int = ETCD_PEER_PORT,
        max_learners: int = 1,
        launchers: LauncherChecks | None = None,
        spare: str = "",
        spare_host: str = "",
    ) -> None:
        self.dialect = replace(KIND.full_capabilities, learners_in_all=max_learners)
        peers: Peers = {(endpoint(spare)[0], peer_port): spare} if has_port(spare) else {}
        client = client or EtcdClient(ETCD_PORT)
        self._client = client
        self._nodes = EtcdNodes(client, timeout, peers)
        self._copies = EtcdCopies(client)
        self._peer_port = peer_port
        self._launchers = launchers
        self._hosts = {spare: spare_host}

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once; see :meth:`EtcdNodes.observe`. Never raises."""
        return self._nodes.observe(addresses)

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Check whether the members at these addresses hold the same data."""
        return self._copies.compare(addresses)

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Add the node at ``address`` as a learner, through the nodes in ``via``. Its process need
        not be running yet. A rejection is ignored if the node turns out to be admitted already."""
        host = self._hosts.get(address) or endpoint(address)[0]
        peer_url = f"{self._nodes.fetch_peer_scheme(via)}://{url_host(host)}:{self._peer_port}"
        change = Change(
            what=f"add {address} as a learner",
            path=_ADD,
            body={"peerURLs": [peer_url], "isLearner": True},
            done=lambda view: _is_admitted(address, view),
        )
        addresses_to_observe = (*via, address)
        if self._launchers:
            self._launchers.lend_login(address)
        try:
            self._apply_change(change, via, addresses_to_observe)
        except ChangeRefused:
            if not change.done(self.observe(addresses_to_observe)):
                raise

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. Raises ``Transient`` while the learner is catching up."""
        change = Change(
            what=f"promote member {raft_id}",
            path=_PROMOTE,
            body={"ID": raft_id},
            done=build_membership_test(lambda members: raft_id in voters_of(members)),
            already=("can only promote a learner member",),
        )
        self._apply_change(change, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, or raise if it's the leader. The member's process exits a moment
        later, which fails the calls in progress, so its launcher first moves the clients away."""
        change = Change(
            what=f"remove member {raft_id}",
            path=_REMOVE,
            body={"ID": raft_id},
            done=build_membership_test(
                lambda members: raft_id not in {member.raft_id for member in members}
            ),
            already=("member not found",),
        )
        view = self.observe(via)
        refuse_if_leader(change.what, raft_id, view)
        is_running, address = locate_member(raft_id, view)
        if self._launchers and address:
            self._launchers.lend_login(address)
        if self._launchers and is_running:
            self._launchers.redirect_clients(address)
            refuse_if_leader(change.what, raft_id, self.observe(via))  # that may have taken a while
        self._apply_change(change, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads."""
        self._move_leadership(raft_id, via, _TRANSFER, {"targetID": raft_id})

    def why_cannot_fence(self, leader: str) -> str:
        """See ``ports.Fencing``. Every supported version of etcd can be fenced."""
        return ""

    def mark_restore(self, snapshot: str, leader: str, at: int = 0) -> None:
        """See ``ports.Fencing``."""
        body = build_mark_request(self._nodes.fetch_peer_scheme([leader]), snapshot, at)
        change = Change("record the restore", _ADD, body, lambda view: view.restore is not None)
        self._apply_change(change, [leader])

    def fence(self, snapshot: str, fence: Fence, leader: str) -> None:
        """See ``ports.Fencing``."""
        body = build_fence_request(self._nodes.fetch_peer_scheme([leader]), snapshot, fence)
        change = Change(
            what="add the voter that stops the writes",
            path=_ADD,
            body=body,
            done=lambda view: view.restore is not None and view.restore.blocks_writes,
        )
        self._apply_change(change, [leader])

    def unmark_restore(self, via: Sequence[str]) -> None:
        """See ``ports.Fencing``."""
        listed = self._nodes.fetch_confirmed_members(via)
        if listed is None:
            raise Transient(f"Cannot read the member list through a quorum. {RETRY_ADVICE}")
        for raft_id in listed.record_ids:
            self.remove(raft_id, via)

    def read_snapshot_version(self, read: Callable[[int, int], bytes]) -> tuple[int, ...]:
        """See ``ports.RestoreInspector``."""
        return read_storage_version(read)

    def read_used_revision(self, read: Callable[[int, int], bytes]) -> int:
        """See ``ports.RestoreInspector``."""
        revision = read_compacted_revision(read)
        return revision if revision >= LONG_REVISIONS else 0

    def is_open_after_restore(self, read: Callable[[int, int], bytes]) -> bool:
        """See ``ports.RestoreInspector``."""
        is_secured = self._launchers is not None and self._launchers.is_secure
        return not (is_secured or has_authentication(read))

    def requires_login(self, address: str) -> bool:
        """See ``ports.RestoreInspector``."""
        return self._client.requires_login(address, _RESTORE_CHECK_SECONDS)

    def fetch_quota(self, address: str) -> int | None:
        """See ``ports.RestoreInspector``."""
        usage = self._read_usage(address, _RESTORE_CHECK_SECONDS)
        return usage.quota if usage else None

    def fetch_usage(self, addresses: Sequence[str]) -> Sequence[DatabaseUsage]:
        """See ``ports.HasQuota``."""
        usages = in_parallel(lambda address: self._read_usage(address, _USAGE_SECONDS), addresses)
        return [usage for usage in usages if usage]

    def _read_usage(self, address: str, seconds: float) -> DatabaseUsage | None:
        """Read the node's metrics, because etcd 3.5's status doesn't have the quota."""
        try:
            metrics = self._client.read_metrics(address, seconds)
        except NotSent, NoReply, Transient:
            return None
        quota = _parse_gauge(metrics, _QUOTA_METRIC)
        return DatabaseUsage(address, _parse_gauge(metrics, _SIZE_METRIC), quota) if quota else None

    def try_write(self, address: str) -> str:
        """See ``ports.RestoreInspector``. This grants a lease with the shortest TTL, which etcd
        checks against the quota like a put (``server/etcdserver/api/v3rpc/quota.go``)."""
        try:
            response = self._nodes.post(address, "/v3/lease/grant", {}, _RESTORE_CHECK_SECONDS)
        except (NotSent, NoReply) as error:
            return str(error)
        return "" if response.ok else f"etcd returned {response}"

    def _fetch_status(self, address: str) -> EtcdStatus | UnreachableReason:
        return self._nodes.fetch_status(address)

    def _send(self, change: Change, address: str) -> JsonResponse:
        return self._nodes.post(address, change.path, change.body)

    def _is_change_confirmed(self, change: Change, address: str, response: JsonResponse) -> bool:
        return is_change_confirmed(change.what, change.already, address, response)


def _parse_gauge(metrics: str, name: str) -> int:
    """Return a gauge's value, or 0 if it's missing or negative, like a disabled quota."""
    match = re.search(rf"^{name} (\d+(?:\.\d+)?(?:e\+\d\d)?)$", metrics, re.M)
    return int(float(match[1])) if match else 0


def _is_admitted(address: str, view: RaftView) -> bool:
    """Whether the confirmed member list has a learner at ``address``, or a voter with the ID that
    the node there reports. Any other voter at that address belongs to a task that has stopped."""
    report = view.reports.get(address)
    return view.membership is MemberListSource.CONFIRMED and any(
        member.address == address
        and (member.role is RaftRole.LEARNER or (report and report.raft_id == member.raft_id))
        for member in view.members
    )


# What etcd's response to a change means: done, no, not yet, or ask another node.
#
# The texts are from etcd's `api/v3rpc/rpctypes/error.go`. They are needed because its status codes
# alone do not tell *no* from *not yet*.


_LEARNER_ERROR = "not supported for learner"
_TOO_MANY_REQUESTS = 429
_MIN_SERVER_ERROR_STATUS = 500
"""From this HTTP status on, etcd may have begun the change before it failed, so it is no
refusal."""

_TRANSIENT_ERROR_ADVICE = {
    "unhealthy cluster": (
        "etcd only allows membership changes after the voters have been connected for 5 s. "
        f"{RETRY_ADVICE}. If this persists, look for an unreachable voter"
    ),
    "in sync with leader": (
        f"The learner has not started, or is still catching up. {RETRY_ADVICE}. If this persists, "
        "check the learner's log"
    ),
    "not enough started members": (
        f"A voter never started, or has not published its name. {RETRY_ADVICE}. If this persists, "
        "start or remove the unnamed member"
    ),
    "not leader": f"The leader has changed. {RETRY_ADVICE}",
}
_PERMANENT_ERROR_ADVICE = {
    "too many learner": (
        "Promote or remove the existing learner first. If it is a read replica, raise "
        "--max-learners on every member (docs/servers/etcd.md)"
    ),
    "member not found": "The member list has changed. Check it before trying again",
    "already exist": (
        "A different member is already registered at that address. Remove that member first"
    ),
    "bad leader transferee": "Only a voter can become the leader. Promote the member first",
}


def is_change_confirmed(
    action: str, already_done_errors: Sequence[str], address: str, response: JsonResponse
) -> bool:
    """Return ``True`` if the response confirms the change, or ``False`` to try another node.

    Raises ``ChangeRefused`` for a permanent rejection, and ``Transient`` for a temporary one.
    ``action`` is a verb phrase that describes the change in those errors.
    """
    if response.ok:
        return _has_member_list(response)
    message = response.message
    # An error from outside etcd's server, or from a learner, isn't the cluster's decision.
    if not message.startswith("etcdserver: ") or _LEARNER_ERROR in message:
        return False
    failure = f"Cannot {action}: {address} returned {response}"
    if (advice := _find_advice(_TRANSIENT_ERROR_ADVICE, message)) is not None:
        raise Transient(f"{failure}. {advice}")
    if any(text in message for text in already_done_errors):
        return True
    if (advice := _find_advice(_PERMANENT_ERROR_ADVICE, message)) is not None:
        raise ChangeRefused(f"{failure}. {advice}")
    if response.status < _MIN_SERVER_ERROR_STATUS and response.status != _TOO_MANY_REQUESTS:
        raise ChangeRefused(f"{failure}. {CHECK_LOG_ADVICE}")
    return False


def _has_member_list(response: JsonResponse) -> bool:
    """Whether a response includes the new member list. The response to a leadership transfer
    doesn't, so the caller has to observe the cluster."""
    try:
        return bool(parse_members(response.body))
    except ValueError:
        return False


def _find_advice(advice_by_error: Mapping[str, str], message: str) -> str | None:
    return next((advice for text, advice in advice_by_error.items() if text in message), None)
