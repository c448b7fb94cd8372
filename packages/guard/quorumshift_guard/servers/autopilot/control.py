"""Changes the members of Consul or Nomad, and saves their snapshots.

The servers check almost nothing: they remove their leader, which stops writes for many seconds, and
a voter that the quorum needs. Nomad answers 200 to a transfer to a non-voter, and somebody else
leads. So every change is checked against a confirmed list, and sent to that list's leader.

The leader adds every live server of the gossip pool to the list, once a minute and after each
election. So a removed server comes back unless it leaves the pool, or its task stops.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from urllib.parse import quote

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    CONNECT_SECONDS,
    LONGEST_TEXT,
    CallFailed,
    NoReply,
    endpoint,
    url_host,
)
from quorumshift.domain.cluster.observation import RaftView, quorum
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed, Transient
from quorumshift.servers.changes import (
    CHECK_LOG_ADVICE,
    RETRY_ADVICE,
    explain_unreachable_transferee,
)
from quorumshift.servers.snapshots import CHUNK_BYTES, translate_download_errors
from quorumshift.servers.statuses import UnreachableReason, locate_member
from quorumshift_guard.servers.autopilot import AutopilotKind
from quorumshift_guard.servers.autopilot.copies import Listings
from quorumshift_guard.servers.autopilot.nodes import NO_VOTE, REMOVE, Agent, Agents, Poll
from quorumshift_guard.servers.autopilot.unsafe_settings import suggest_restriction_fix

_TOKEN = "store a management token in raft.secret"
_CHANGE_SECONDS = 5.0


class AutopilotRaft:
    """A cluster of Consul or Nomad servers (implements ``ports.CheckedRaft``). ``managed``: its
    members will be changed."""

    def __init__(
        self,
        kind: AutopilotKind,
        port: int,
        access: Access,
        dialect: Capabilities,
        *,
        managed: bool = True,
    ) -> None:
        self.dialect = dialect
        self.abilities = kind.abilities
        self._kind = kind
        transfers = dialect.leadership_transfer
        self._agents = Agents(kind, port, access, managed=managed, transfers=transfers)
        self._listings = Listings(kind, port, access)

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """See ``ports.RaftControl``. A non-voter is listed as a voter with a complaint."""
        return self._agents.poll(addresses).view

    def why_unreachable(self, address: str) -> str:
        """See ``ports.CheckedRaft``."""
        status = self._agents.ask(address)
        return status.why if isinstance(status, UnreachableReason) else ""

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """See ``ports.raft.Comparing``."""
        return self._listings.compare(addresses)

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Have the leader join this server, as its own ``retry_join`` may do too. ``Transient``
        until it is listed."""
        what = f"add {address} to the cluster"

        def listed(now: Poll) -> bool:
            # A member at its address may be an earlier task's, which the leader then replaces.
            report = now.view.reports.get(address)
            return bool(report and now.leader and report.raft_id in now.leader.ids)

        poll, leader = self._confirmed(what, [*via, address] if via else [])
        if listed(poll):
            return
        if foreign := poll.view.other_cluster.get(address):
            raise ChangeRefused(f"Cannot {what}: the node {foreign}")
        # With ACLs, a Consul server answers no status before it has joined.
        own = (one.gossip for one in poll.agents if one.address == address)
        usual = f"{url_host(endpoint(address)[0])}:{endpoint(leader.gossip)[1]}"
        path = self._kind.join.format(gossip=quote(next(own, usual), ":"))
        self._change(what, leader, ("PUT", path), [*via, address], listed)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Only autopilot promotes: ``Transient`` until it has."""
        what = f"promote member {raft_id}"
        _, leader = self._confirmed(what, via)
        _require_vote(what, raft_id, leader)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads."""
        what = f"transfer leadership to member {raft_id}"
        poll, leader = self._confirmed(what, via)
        if leader.report.raft_id == raft_id:
            return
        _require_vote(what, raft_id, leader)
        report, address = locate_member(raft_id, poll.view)
        if report is None:
            raise Transient(explain_unreachable_transferee(what, f"{address} did not respond"))
        if not self.dialect.leadership_transfer:
            raise ChangeRefused(f'Cannot {what}: raft.without includes "transfer"')
        method, path = self._kind.transfer

        def leads(now: Poll) -> bool:
            return bool(now.leader and now.leader.report.raft_id == raft_id)

        self._change(what, leader, (method, f"{path}?id={quote(raft_id)}"), [address], leads)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads or the quorum needs it. A Consul server that runs is
        asked to leave first, so its process ends."""
        what = f"remove member {raft_id}"
        poll, leader = self._confirmed(what, via)
        if raft_id not in leader.ids:
            return
        if raft_id == leader.report.raft_id:
            raise ChangeRefused(
                f"Cannot {what}: that member is now the leader. Check the cluster's status first"
            )
        answering = {one.report.raft_id: one.address for one in poll.agents}
        voters = leader.ids - leader.non_voters - {raft_id}
        if (left := len(voters & answering.keys())) < quorum(len(voters)):
            raise Transient(
                f"Cannot {what}: only {left} of the other {len(voters)} voters responded, which "
                "is not a quorum. Recover or remove the unreachable voters first"
            )
        if self._kind.leave and raft_id in answering:
            with contextlib.suppress(CallFailed):  # the removal below does not depend on it
                self._agents.ask_to_leave(answering[raft_id])

        def gone(now: Poll) -> bool:
            return bool(now.leader and raft_id not in now.leader.ids)

        request = ("DELETE", f"{REMOVE}?id={quote(raft_id)}")
        self._change(what, leader, request, [leader.address], gone)

    def _confirmed(self, what: str, via: Sequence[str]) -> tuple[Poll, Agent]:
        """Observe all members, also those that ``via`` lacks. Raises ``Transient`` without a
        confirmed list."""
        poll = self._agents.poll(via)
        if poll.leader and (others := {one.address for one in poll.view.members} - set(via)):
            poll = self._agents.poll([*via, *others])
        if poll.leader is None:
            why = " ".join((*poll.view.unsupported, *poll.view.unknown))
            raise Transient(f"Cannot {what}: {why} {RETRY_ADVICE}")
        return poll, poll.leader

    def _change(
        self,
        what: str,
        leader: Agent,
        request: tuple[str, str],
        observe_at: Sequence[str],
        done: Callable[[Poll], bool],
    ) -> None:
        """Send a change. Only a confirmed list shows whether it was made, whatever the reply."""
        refused = False
        try:
            response = self._agents.call(leader.address, *request, _CHANGE_SECONDS)
            remedy = suggest_restriction_fix(response)
            seen = f"{leader.address} returned {response}" + (remedy and f"; {remedy}")
            refused = HTTPStatus.BAD_REQUEST <= response.status < HTTPStatus.TOO_MANY_REQUESTS
        except CallFailed as error:
            seen = f"{leader.address}: {error}"
        if done(self._agents.poll(observe_at)):
            return
        if refused:
            raise ChangeRefused(f"Cannot {what}: {seen}. {CHECK_LOG_ADVICE}")
        raise Transient(
            f"Cannot {what} yet: {seen}, and the change is not confirmed in the member list. "
            f"{RETRY_ADVICE}"
        )


def _require_vote(what: str, raft_id: str, leader: Agent) -> None:
    if raft_id not in leader.ids:
        raise ChangeRefused(f"Cannot {what}: member not found. Check the current member list")
    if raft_id in leader.non_voters:
        raise Transient(f"Cannot {what}: the member {NO_VOTE}. {RETRY_ADVICE}")


class AutopilotSnapshots:
    """Reads the archive that ``snapshot restore`` takes (implements ``ports.SnapshotSource``). It
    is compressed with gzip, which ends with the size and a checksum."""

    def __init__(self, kind: AutopilotKind, port: int, access: Access) -> None:
        self._kind, self._port, self._access = kind, port, access

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """See ``ports.SnapshotSource``."""
        with translate_download_errors(address, seconds):
            yield from self._checked(address, seconds)

    def _checked(self, address: str, seconds: float) -> Iterator[bytes]:
        self._access.refresh()
        request = (f"/v1/{self._kind.snapshot}", {}, seconds, self._access.security, "GET")
        archive = zlib.decompressobj(wbits=zlib.MAX_WBITS | 16)
        with http.request(address, self._port, *request, connect_seconds=CONNECT_SECONDS) as reply:
            if reply.status == HTTPStatus.FORBIDDEN:
                text = reply.read(LONGEST_TEXT).decode(errors="replace")
                remedy = (
                    suggest_restriction_fix(http.JsonResponse(reply.status, {"error": text}))
                    or _TOKEN
                )
                raise SnapshotFailed(
                    f"no snapshot was saved: {address} denied the request. Either {remedy}, or "
                    "set raft.snapshot_days to 0"
                )
            if reply.status != HTTPStatus.OK:
                raise NoReply(f"the server returned HTTP {reply.status}")
            while piece := reply.read(CHUNK_BYTES):
                archive.decompress(piece)
                yield piece
        if not archive.eof:
            raise NoReply("the archive is truncated")
