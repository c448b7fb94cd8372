"""Observes and changes a team's own Raft through the API in ``docs/raft-over-http.yaml``.

If a leader does not report a quorum's confirmation, we confirm the member list ourselves. After
the leader has sent it, its voters are queried again. If a quorum of them still follows it in
its term, nobody else can have led when it answered: another leader would have needed a vote of one
of them, in a higher term, and terms never go back (dissertation, sections 3.3 and 3.4). The term
alone is not enough: by default openraft may elect a second leader in the same term.

Members use the last configuration in their log, committed or not (section 4.1). A leader has every
committed entry. So its last configuration is the one in force as soon as it has applied it, and
counts only then.
"""

from __future__ import annotations

import http.client
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    LOCALHOST,
    LONGEST_TEXT,
    Closed,
    Deadline,
    NoReply,
    NotSent,
    Untrusted,
    endpoint,
    has_port,
    speaks_tls,
)
from quorumshift.adapters.http import JsonResponse, post
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.observation import (
    REFUSED_SNAPSHOT,
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import (
    CHECK_LOG_ADVICE,
    RETRY_ADVICE,
    Change,
    HttpMembershipClient,
    build_membership_test,
    refuse_if_leader,
)
from quorumshift.servers.http import KIND
from quorumshift.servers.http.checksums import Checksum
from quorumshift.servers.http.hold import read_hold
from quorumshift.servers.http.server_state import read_server_state
from quorumshift.servers.replaced_members import split_off_replaced_members
from quorumshift.servers.statuses import (
    NodeStatus,
    UnreachableReason,
    build_unconfirmed_view,
    describe_split_clusters,
    describe_tls_problems,
    find_self_bootstrapped_nodes,
    index_reports_by_address,
    leader_of,
    locate_member,
    normalize_ip,
    resolve_member_addresses,
    view_if_unqueryable,
    voters_of,
)

STATUS, MEMBERS, LEADER = "/raft/status", "/raft/members", "/raft/leader"
ROLES = {
    "voter": RaftRole.VOTER,
    "learner": RaftRole.LEARNER,
    "replica": RaftRole.LEARNER,
    "witness": RaftRole.VOTER,
}
UNKNOWN_CALLS = (
    http.client.NOT_FOUND,
    http.client.METHOD_NOT_ALLOWED,
    http.client.NOT_IMPLEMENTED,
)
"""The HTTP statuses of a node that does not implement the call."""
STRANGERS = (http.client.UNAUTHORIZED, http.client.FORBIDDEN)
"""The HTTP statuses of a node that rejects our credentials."""
TOKEN = (
    "Check the token in raft.secret (`quorumshift raft check` reads it from QUORUMSHIFT_RAFT_TOKEN)"
)
_DONE = range(200, 300)
_NOT_YET = (http.client.TOO_EARLY, http.client.TOO_MANY_REQUESTS, http.client.SERVICE_UNAVAILABLE)
NOT_TOLD = "not told"
"""Stands for the id of a cluster whose admin API has none."""


class HttpRaft(HttpMembershipClient):
    """Implements :class:`~quorumshift.ports.RaftControl`.

    ``port``: the same on every node.
    ``access``: the credentials; ``None``: no authentication, and plain HTTP.
    ``timeout``: seconds for one call to one node; :meth:`observe` takes at most two of them,
    however many nodes are unreachable.
    ``dialect``: what the service's Raft can do.
    """

    abilities: frozenset[Ability] = frozenset()  # a mapped API has none of the kind's

    def __init__(
        self,
        port: int,
        access: Access | None = None,
        timeout: float = 1.0,
        *,
        dialect: Capabilities = KIND.full_capabilities,
    ) -> None:
        self.dialect = dialect
        self._port = port
        self._access = access or Access()
        self._timeout = timeout
        self._own_ports: dict[str, str] = {}
        """Raft id → address, of the nodes that have answered at a port of their own."""

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once, then find the leader whose list counts. Never raises."""
        asked = tuple(dict.fromkeys(addresses))
        if (view := view_if_unqueryable(asked, self._access.refresh)) is not None:
            return view
        deadline = Deadline(2 * self._timeout)
        answers = self._ask_all(asked, self._timeout)
        statuses = [answer for answer in answers if isinstance(answer, HttpStatus)]
        unreachable = [answer for answer in answers if isinstance(answer, UnreachableReason)]
        statuses, finishing_restore = split_off_replaced_members(statuses)
        view = self._describe_cluster(statuses, unreachable, deadline)
        refusing = tuple(
            address
            for address, answer in zip(asked, answers, strict=True)
            if answer.refused_snapshot
        )
        servers = {address: answer.server for address, answer in zip(asked, answers, strict=True)}
        restore = view.restore or finishing_restore
        return replace(view, restore=restore, refused_snapshot=refusing, servers=servers)

    def _describe_cluster(
        self, statuses: list[HttpStatus], unreachable: list[UnreachableReason], deadline: Deadline
    ) -> RaftView:
        apart = find_self_bootstrapped_nodes(statuses)
        statuses = [one for one in statuses if one.address not in apart]
        limits = () if statuses else (*describe_tls_problems(unreachable), *_refusals(unreachable))
        limits += tuple(_unsupported(statuses))
        if len({one.cluster for one in statuses}) > 1:
            warning = describe_split_clusters(statuses)
            return RaftView(
                (),
                MemberListSource.UNKNOWN,
                index_reports_by_address(statuses),
                (warning,),
                limits,
                apart,
            )
        why = [one.why for one in unreachable]
        for leader in self._leaders(statuses, deadline):
            no = self._why_not(leader, statuses, deadline)
            if not no:
                listed, warnings = resolve_member_addresses(leader.members or (), statuses)
                reported = index_reports_by_address(
                    [one for one in statuses if not _runs_ahead(one, leader)]
                )
                view = RaftView(
                    listed, MemberListSource.CONFIRMED, reported, warnings, limits, apart
                )
                return replace(view, restore=leader.restore)
            why.append(no)
        restores = [one.restore for one in statuses if one.restore]
        return replace(
            build_unconfirmed_view(statuses, why, limits),
            other_cluster=apart,
            restore=max(restores, key=lambda restore: restore.blocks_writes, default=None),
        )

    def admit(self, address: str, via: Sequence[str], *, accepts_data_loss: bool = False) -> None:
        """Make the node at ``address`` a learner; a voter, if the Raft has no learners."""
        role = "learner" if self.dialect.learners_at_a_time else "voter"
        change = Change(
            what=f"add {address} as a {role}",
            path=MEMBERS,
            body={"address": address} | ({"acceptDataLoss": True} if accepts_data_loss else {}),
            done=build_membership_test(lambda members: address in {one.address for one in members}),
        )
        self._apply_change(change, via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. ``Transient`` while the learner is catching up."""
        change = Change(
            what=f"promote member {raft_id}",
            path=f"{_member(raft_id)}/promote",
            body={},
            done=build_membership_test(lambda members: raft_id in voters_of(members)),
        )
        self._apply_change(change, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        change = Change(
            what=f"remove member {raft_id}",
            path=_member(raft_id),
            body={},
            done=build_membership_test(
                lambda members: raft_id not in {one.raft_id for one in members}
            ),
            method="DELETE",
        )
        refuse_if_leader(change.what, raft_id, self.observe(via))
        self._apply_change(change, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads."""
        self._move_leadership(raft_id, via, LEADER, {"id": raft_id})

    def _ask_all(
        self, addresses: Sequence[str], seconds: float
    ) -> list[HttpStatus | UnreachableReason]:
        with ThreadPoolExecutor(max_workers=max(1, len(addresses))) as pool:
            return list(pool.map(lambda one: self._status(one, seconds), addresses))

    def _leaders(self, statuses: Sequence[HttpStatus], deadline: Deadline) -> Iterator[HttpStatus]:
        """Yield the nodes that claim to lead, the highest term first. A removed node may be in a
        higher term than its cluster, and name no leader. Last come the leaders that others name
        and that were not queried."""
        leads = [one for one in statuses if one.report.leader == one.report.raft_id]
        yield from sorted(leads, key=lambda one: one.report.term, reverse=True)
        known = {one.report.raft_id for one in statuses}
        named = {
            listed
            for one in statuses
            if one.report.leader not in known
            and (listed := _addresses(one).get(one.report.leader or ""))
        }
        clusters = {one.cluster for one in statuses}
        for one in self._ask_all(sorted(named), deadline.remaining()):
            ours = isinstance(one, HttpStatus) and one.cluster in clusters
            if ours and one.report.leader == one.report.raft_id:
                yield one

    def _why_not(
        self, leader: HttpStatus, statuses: Sequence[HttpStatus], deadline: Deadline
    ) -> str:
        """Why this leader's member list does not count; empty: it does. A quorum must have
        confirmed it, or a quorum of the voters that it names must follow it in its term after it
        has sent the list."""
        if not leader.settled:
            return f"the leader {leader.address} reports that its member list is not committed"
        if leader.confirmed is not None:
            no = (
                f"the leader {leader.address} reports that a quorum has not confirmed its "
                "leadership"
            )
            return "" if leader.confirmed else no
        voters = voters_of(leader.members or ())
        where = _addresses(leader) | {one.report.raft_id: one.address for one in statuses}
        follow = {
            one.report.raft_id
            for one in self._ask_all([where[one] for one in sorted(voters)], deadline.remaining())
            if isinstance(one, HttpStatus)
            and (one.cluster, one.report.term) == (leader.cluster, leader.report.term)
            and one.report.leader == leader.report.raft_id
        }
        count = len(follow & voters)
        if voters and count >= quorum(len(voters)):
            return ""
        return (
            f"{leader.address} claims to be the leader, but only {count} of {len(voters)} voters "
            "follow it"
        )

    def _fetch_status(self, address: str) -> HttpStatus | UnreachableReason:
        return self._status(address, self._timeout)

    def _status(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        """Return the node's own status, or why it counts as unreachable."""
        deadline = Deadline(seconds)
        try:
            return self._with_ports(self._read(address, seconds))
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except Closed as error:
            plain = not self._access.speaks_tls
            tls = plain and speaks_tls(address, self._port, deadline.remaining())
            return UnreachableReason(f"{address}: {error}", tls_at=address if tls else "")
        except (NotSent, NoReply, ValueError) as error:
            return UnreachableReason(f"{address}: {error}")

    def _with_ports(self, status: HttpStatus | UnreachableReason) -> HttpStatus | UnreachableReason:
        """Add the known ports to a member list, so that the leader is found through a follower."""
        if isinstance(status, HttpStatus) and has_port(status.address):
            self._own_ports[status.report.raft_id] = status.address
        if not (self._own_ports and isinstance(status, HttpStatus) and status.members):
            return status
        members = tuple(
            replace(one, address=self._own_ports.get(one.raft_id, one.address))
            for one in status.members
        )
        return replace(status, members=members)

    def _read(self, address: str, seconds: float) -> HttpStatus | UnreachableReason:
        """Request and parse the status. Raises ``NotSent``, ``NoReply`` and ``ValueError``."""
        response = self._call("GET", address, STATUS, {}, seconds)
        refused_snapshot = response.body.get("refusedSnapshot") is True
        server = read_server_state(response.body)
        if server.stuck:
            return UnreachableReason(f"{address} {server.stuck.complaint}", server=server)
        if refused_snapshot and not (response.ok and response.body.get("members")):
            why = f"{address} {REFUSED_SNAPSHOT}"
            return UnreachableReason(why, refused_snapshot=True, server=server)
        if not response.ok:
            refuses = response.status in (*STRANGERS, *UNKNOWN_CALLS)
            return UnreachableReason(
                f"{address} returned {response}",
                refused=response.status if refuses else 0,
                server=server,
            )
        return read_status(address, response.body)

    def _list_recipients(self, via: Sequence[str]) -> Iterator[str]:
        """Yield the addresses in ``via``, and last the leader that they name."""
        yield from (asked := dict.fromkeys(via))
        view = self.observe(via)
        _, leads_at = locate_member(leader_of(view), view)
        if leads_at and leads_at not in asked:
            yield leads_at

    def _send(self, change: Change, address: str) -> JsonResponse:
        return self._call(change.method, address, change.path, change.body, self._timeout)

    def _is_change_confirmed(self, change: Change, address: str, response: JsonResponse) -> bool:
        return is_done(change, address, response)

    def _call(
        self, method: str, address: str, path: str, body: Mapping[str, object], seconds: float
    ) -> JsonResponse:
        self._access.refresh()
        security = self._access.security
        return post(address, self._port, path, body, seconds, security, method, strict=False)


def _runs_ahead(one: HttpStatus, confirmed: HttpStatus) -> bool:
    """Whether this voter stands for election while a quorum stays with its leader. Without a
    pre-vote, one that is cut off raises its term for ever (dissertation, section 9.6). That would
    look like an election that never ends, so it counts as unreachable."""
    report = one.report
    votes = report.raft_id in voters_of(confirmed.members or ())
    return votes and report.leader is None and report.term > confirmed.report.term


def _addresses(status: NodeStatus) -> dict[str, str]:
    """Raft id → address, as this node has listed them."""
    return {one.raft_id: one.address for one in status.members or ()}


def _member(raft_id: str) -> str:
    return f"{MEMBERS}/{quote(raft_id, safe='')}"


def _unsupported(statuses: Sequence[HttpStatus]) -> Iterator[str]:
    """Yield a sentence, with its remedy, for each trait that makes a handover unsafe."""
    if several := [one.address for one in statuses if one.groups > 1]:
        yield (
            f"Found multiple Raft groups on {', '.join(several)}. A handover moves only one "
            "group's votes, so the other groups would lose quorum when the old tasks stop. Run "
            "each group in its own service, or replace the tasks one at a time without "
            "quorumshift."
        )
    # A witness that was removed may list itself for ever, so only a leader's list counts.
    leaders = [one for one in statuses if one.report.leader == one.report.raft_id]
    for address in sorted({at for one in leaders for at in one.witnesses}):
        yield (
            f"{address} is a witness (a voter that stores no data), but a handover requires every "
            "voter to have the data. Make it a full voter, or remove it from the Raft "
            "configuration."
        )


def _refusals(unreachable: Sequence[UnreachableReason]) -> tuple[str, ...]:
    """Return why the nodes refuse the status call, with the remedy."""
    if any(one.refused in STRANGERS for one in unreachable):
        why = next(one.why for one in unreachable if one.refused in STRANGERS)
        return (f"{why}. {TOKEN}.",)
    if unknown := [one.why for one in unreachable if one.refused]:
        return (
            f"{unknown[0]}, so it does not implement {STATUS}. The http dialect requires the API "
            "in docs/raft-over-http.yaml on raft.port. Test it with `quorumshift raft check`.",
        )
    return ()


@dataclass(frozen=True, slots=True)
class HttpStatus(NodeStatus):
    """A node's status in this API.

    ``settled``: whether the configuration that it reports is committed, as far as it knows.
    ``confirmed``: whether a quorum has confirmed to this node, during the request, that it leads;
    ``None``: the service does not report it.
    ``groups``: of how many Raft groups the node is a member.
    ``witnesses``: addresses of the members that vote without the data.
    ``checksum``: ``None`` if the service can't compute one.
    ``can_hold``: whether the service implements ``/raft/hold``.
    ``refused_snapshot``: the node couldn't get the sender's data from a peer's snapshot."""

    settled: bool = False
    confirmed: bool | None = None
    groups: int = 1
    witnesses: tuple[str, ...] = ()
    checksum: Checksum | None = None
    can_hold: bool = False
    refused_snapshot: bool = False
    server: ServerState = field(default_factory=ServerState)


def read_status(address: str, body: Mapping[str, Any]) -> HttpStatus:
    """Parse a member's status. Raises ``ValueError`` that tells the service's author what is
    wrong, also for a node that is no member yet."""
    members = _members(body, local=endpoint(address)[0] == LOCALHOST)
    if not members:
        raise ValueError(
            "the node's member list is empty (it is waiting to join, or was only just added)"
        )
    raft_id = _text(body, "id")
    roles = {one.raft_id: one.role for one in members}
    learns = roles.get(raft_id) is RaftRole.LEARNER
    leader, cluster = body.get("leader"), _text(body, "cluster")
    report = MemberStatus(
        raft_id=raft_id,
        term=_number(body, "term"),
        leader=None if leader is None else _text(body, "leader"),
        last_index=_number(body, "lastIndex"),
        applied_index=_number(body, "appliedIndex"),
        voters=None if learns else voters_of(members),
        connections=_number(body, "connections") if "connections" in body else None,
        alarms=_alarms(body),
        last_term=_number(body, "lastTerm") if "lastTerm" in body else None,
        learns=learns,
        cluster="" if cluster == NOT_TOLD else cluster,
        lacks_checksum="checksum" not in body,
    )
    confirmed = body.get("confirmed")
    if confirmed is not None and not isinstance(confirmed, bool):
        raise ValueError("`confirmed` must be true or false")
    settled = body.get("membersCommitted")
    if not isinstance(settled, bool):
        raise ValueError("`membersCommitted` must be true or false")
    groups = _number(body, "groups") if "groups" in body else 1
    witnesses = tuple(one["address"] for one in body["members"] if one["role"] == "witness")
    listed = None if learns else members
    return HttpStatus(
        address,
        cluster,
        report,
        listed,
        settled,
        confirmed,
        groups,
        witnesses,
        _checksum(body["checksum"]) if "checksum" in body else None,
        can_hold="hold" in body,
        refused_snapshot=body.get("refusedSnapshot") is True,
        server=read_server_state(body),
        restore=read_hold(body.get("hold"), address, report),
    )


def _checksum(reported: Any) -> Checksum:
    """Parse a checksum. An invalid one must not hide the rest of the status."""
    if reported is None:
        return Checksum()
    if not isinstance(reported, dict):
        return Checksum(problem="`checksum` must be an object or null")
    index = 0
    try:
        index = _number(reported, "index")
        since = _number(reported, "since") if "since" in reported else 0
        previous = reported.get("previous") or {}
        if not isinstance(previous, dict):
            return Checksum(index, problem="`previous` must be an object")
        values = {name: _text(previous, name) for name in previous}
        format_name = str(reported.get("format") or "")
        return Checksum(index, _text(reported, "value"), format_name, since, values)
    except ValueError as error:
        return Checksum(index, problem=str(error))


def _members(body: Mapping[str, Any], *, local: bool) -> tuple[RaftMember, ...]:
    """``local``: the node runs on this machine, so ``localhost`` says where a member is."""
    listed = body.get("members")
    if not isinstance(listed, list):
        raise ValueError("the status response has no `members` list")
    found = []
    for entry in listed:
        role = entry.get("role") if isinstance(entry, dict) else None
        if not isinstance(role, str) or role not in ROLES:
            raise ValueError("a member's role must be voter or learner")
        host = _text(entry, "address")
        address = LOCALHOST if local and host == "localhost" else normalize_ip(host)
        if address is None:
            raise ValueError(f"member address {host!r} is not an IP address")
        found.append(RaftMember(_text(entry, "id"), address, ROLES[role], role == "replica"))
    if len({one.raft_id for one in found}) < len(found):
        raise ValueError("two members have the same ID")
    return tuple(found)


def _alarms(body: Mapping[str, Any]) -> tuple[str, ...]:
    reported = body.get("alarms", [])
    if not isinstance(reported, list):
        raise ValueError("`alarms` must be a list")
    return tuple(str(one)[:LONGEST_TEXT] for one in reported)


def _text(body: Mapping[str, Any], key: str) -> str:
    value = body.get(key)
    if not isinstance(value, str) or not value or len(value) > LONGEST_TEXT:
        raise ValueError(f"`{key}` must be a string of 1 to {LONGEST_TEXT} characters")
    return value


def _number(body: Mapping[str, Any], key: str) -> int:
    value = body.get(key)
    if not isinstance(value, int) or isinstance(value, bool) or value < 0:
        raise ValueError(f"`{key}` must be a non-negative integer")
    return value


def is_done(change: Change, address: str, response: JsonResponse) -> bool:
    """Whether the change is made. ``False``: this node cannot decide; try another.

    Raises ``ChangeRefused`` for a definite *no* and ``Transient`` for a definite *not yet*.
    """
    if response.status in _DONE:
        return True
    seen = f"Cannot {change.what}: {address} returned {response}"
    if response.status == http.client.CONFLICT:
        raise ChangeRefused(
            f"{seen}, which is a permanent rejection (a node returns 503 to request a retry). "
            f"{CHECK_LOG_ADVICE}"
        )
    if response.status in _NOT_YET:
        raise Transient(f"{seen}. {RETRY_ADVICE}")
    if response.status in STRANGERS:
        raise ChangeRefused(f"{seen}. {TOKEN}")
    if response.status in UNKNOWN_CALLS:
        call = f"{change.method} {change.path}"
        raise ChangeRefused(
            f"{seen}, which means that it does not implement {call} (docs/raft-over-http.yaml). "
            "For an unknown member, the server must return 204 for a removal and 409 for any "
            "other change"
        )
    return False
