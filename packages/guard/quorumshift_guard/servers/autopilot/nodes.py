"""Observes Consul or Nomad servers: each one's ``agent/self``, and a confirmed member list.

A leader lists a change of members as soon as it is in its own log, and neither ``?consistent`` nor
autopilot's health waits for the commit. So the list is read at the leader before and after a write.
If term and list are the same, the write lies behind the list's entry in one leader's log. Its
success then proves that the list is committed, and that this leader was current.

The write is one of autopilot's configuration, with a ``cas`` that never matches: it goes through
the log, and changes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, NamedTuple

from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CallFailed, Untrusted, endpoint, in_parallel, url_host
from quorumshift.adapters.http import ConnectionPool, JsonResponse
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.domain.version_numbers import Version, format_version, parse_version
from quorumshift.servers.statuses import (
    NodeStatus,
    UnreachableReason,
    build_unconfirmed_view,
    describe_split_clusters,
    describe_tls_problems,
    find_self_bootstrapped_nodes,
    index_reports_by_address,
    normalize_ip,
    resolve_member_addresses,
    view_if_unqueryable,
    voters_of,
)
from quorumshift_guard.servers.autopilot import AutopilotKind
from quorumshift_guard.servers.autopilot.unsafe_settings import (
    UNBLOCK,
    are_too_far_apart,
    find_agent_warnings,
    find_blocked_paths,
    suggest_restriction_fix,
)

NO_VOTE = "is not a voter yet (autopilot promotes it after server_stabilization_time)"
_NEVER_VOTES = (
    "cannot become a voter until you remove its read_replica or non_voting_server setting"
)
REMOVE = "operator/raft/peer"
_LEAVE_SECONDS = 0.3
"""Consul answers a leave only after it has drained its requests, and goes on without us."""
_SELF = "agent/self"
_NO_OP = f"operator/autopilot/configuration?cas={2**63 - 1}"
_SERVER = re.compile(r"\{Suffrage:(\w+) ID:(\S+) Address:(\S+?)\}")
"""One server of ``latest_configuration``, as Go prints it."""
_PLAIN_AT_TLS = "HTTP request to an HTTPS server"
_JOIN_HINT = " by fixing bootstrap_expect and retry_join"
_RAFT_PROTOCOL = 3
"""Before it, a server's id is its address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Agent(NodeStatus):
    """One server's own status. Its ``members`` are empty until it has joined."""

    non_voters: frozenset[str]
    """The ids of the members without a vote."""
    version: Version
    raft_protocol: int
    gossip: str
    """Host and port at which others join it."""
    expects: int
    """Its ``bootstrap_expect``; 1 also stands for ``bootstrap``."""
    leaves: bool
    """Its ``leave_on_terminate``."""
    blocks: tuple[str, ...] = ()
    """Its ``http_config.block_endpoints``: how the paths begin that it refuses."""
    replica: bool = False
    """Whether it asks for no vote. The community editions give it one anyway."""

    @property
    def leads(self) -> bool:
        """Whether it claims to lead."""
        return self.report.leader == self.report.raft_id

    @property
    def ids(self) -> frozenset[str]:
        """The ids of the members that it knows, with or without a vote."""
        return voters_of(self.members or ())


@dataclass(frozen=True, slots=True)
class Stranger(UnreachableReason):
    """A response that is not this server's."""


@dataclass(frozen=True, slots=True)
class Restricted(UnreachableReason):
    """A refusal by one of the server's options. ``why`` names it, with the remedy."""

    @property
    def lasts(self) -> bool:
        """Whether waiting does not help, as it does with a rate limit."""
        return self.refused == HTTPStatus.FORBIDDEN


class Poll(NamedTuple):
    """One observation. ``leader``: the server whose list is confirmed; ``None``: none is."""

    view: RaftView
    agents: Sequence[Agent] = ()
    leader: Agent | None = None


def read_agent(address: str, body: Mapping[str, Any], role: str) -> Agent:
    """Parse ``agent/self``. Raises ``LookupError``, ``TypeError`` or ``ValueError``."""
    top = {name.lower(): value for name, value in body.items()}  # Consul capitalises these
    member, raft, own = top["member"], top["stats"]["raft"], top["stats"][role]
    tags, listed = member["Tags"], raft["latest_configuration"]
    servers = _SERVER.findall(listed)
    if len(servers) != listed.count("{") or not listed.startswith("["):
        raise ValueError("latest_configuration")
    version = parse_version(tags["build"])
    if not version:
        raise ValueError("build")
    members = tuple(
        RaftMember(raft_id, normalize_ip(host) or host, RaftRole.VOTER)
        for _, raft_id, at in servers
        for host in endpoint(at)[:1]
    )
    others = {at: raft_id for _, raft_id, at in servers if raft_id != tags["id"]}
    last, options = int(raft["last_log_index"]), top.get("debugconfig") or top["config"]
    report = MemberStatus(
        raft_id=tags["id"],
        term=int(raft["term"]),
        leader=tags["id"] if raft["state"] == "Leader" else others.get(own["leader_addr"]),
        last_index=last,
        applied_index=min(last, int(raft["applied_index"])),  # it is read a moment later
        voters=voters_of(members),
    )
    return Agent(
        address,
        "",
        report,
        members,
        non_voters=frozenset(raft_id for suffrage, raft_id, _ in servers if suffrage != "Voter"),
        version=version,
        raft_protocol=int(raft["protocol_version"]),
        gossip=f"{url_host(member['Addr'])}:{int(member['Port'])}",
        expects=int(tags.get("bootstrap") or tags.get("expect") or 0),
        leaves=bool(options["LeaveOnTerm"]),
        blocks=tuple(map(str, options.get("HTTPBlockEndpoints") or ())),
        replica=bool(tags.get("read_replica") or tags.get("nonvoter")),
    )


def _refused(address: str, response: JsonResponse, seen: str) -> UnreachableReason | None:
    """Tell a refusal by an option from one by the ACLs; ``None``: it is neither."""
    if remedy := suggest_restriction_fix(response):
        return Restricted(f"{seen}; {remedy}", refused=response.status)
    if response.status == HTTPStatus.FORBIDDEN:
        return UnreachableReason(seen, denied=(address, response.message))
    return None


class Agents:
    """Queries a service's servers.

    ``managed``: members will be changed, so the token must allow that. ``transfers``: leadership
    will be moved. ``timeout``: seconds for one read.
    """

    def __init__(
        self,
        kind: AutopilotKind,
        port: int,
        access: Access,
        *,
        managed: bool,
        transfers: bool,
        timeout: float = 1.0,
    ) -> None:
        self._kind, self._port, self._access = kind, port, access
        self._managed, self._transfers, self._timeout = managed, transfers, timeout
        self._tested_token: str | None = None

    def call(
        self,
        address: str,
        method: str,
        path: str,
        seconds: float,
        body: Mapping[str, object] | None = None,
        pool: ConnectionPool | None = None,
    ) -> JsonResponse:
        """Send one request. Raises ``NotSent`` and ``NoReply``."""
        request = (f"/v1/{path}", body or {}, seconds, self._access.security, method)
        return http.post(address, self._port, *request, strict=False, pool=pool)

    def ask_to_leave(self, address: str) -> None:
        """Make a server leave the gossip pool and exit. Raises ``NotSent``, and as a rule
        ``NoReply``."""
        request = (f"/v1/{self._kind.leave}", {}, self._timeout, self._access.security, "PUT")
        with http.request(address, self._port, *request, reply_seconds=_LEAVE_SECONDS):
            pass

    def ask(self, address: str, pool: ConnectionPool | None = None) -> Agent | UnreachableReason:
        """Return the server's own status, or why it counts as unreachable."""
        try:
            response = self.call(address, "GET", _SELF, self._timeout, pool=pool)
        except CallFailed as error:
            untrusted = address if isinstance(error, Untrusted) else ""
            return UnreachableReason(f"{address}: {error}", untrusted=untrusted)
        seen = f"{address} returned {response}"
        if refusal := _refused(address, response, f"{seen} for GET /v1/{_SELF}"):
            return refusal
        if _PLAIN_AT_TLS in response.message:
            return UnreachableReason(seen, tls_at=address)
        if response.status >= HTTPStatus.TOO_MANY_REQUESTS:
            return UnreachableReason(seen)
        try:
            return read_agent(address, response.body, self._kind.name)
        except (LookupError, TypeError, ValueError, AttributeError):
            return Stranger(
                f"{address} does not look like a {self._kind.title} server (unexpected HTTP "
                f"{response.status} response from /v1/{_SELF})"
            )

    def poll(self, addresses: Sequence[str]) -> Poll:
        """Ask all addresses at once, then confirm the leader's list. Never raises."""
        asked = tuple(dict.fromkeys(addresses))
        if (view := view_if_unqueryable(asked, self._access.refresh)) is not None:
            return Poll(view)
        with closing(ConnectionPool()) as pool:
            answers = in_parallel(lambda address: self.ask(address, pool), asked)
            unreachable = [one for one in answers if isinstance(one, UnreachableReason)]
            agents = _with_clusters([one for one in answers if isinstance(one, Agent)])
            apart = find_self_bootstrapped_nodes([one for one in agents if one.members], _JOIN_HINT)
            agents = [one for one in agents if one.address not in apart]
            joined = [one for one in agents if one.members]
            if len({one.cluster for one in joined}) > 1:
                warning = describe_split_clusters(joined, _JOIN_HINT)
                return Poll(
                    RaftView(
                        (), MemberListSource.UNKNOWN, index_reports_by_address(agents), (warning,)
                    )
                )
            limits = tuple(self._unsupported(agents, unreachable))
            leader = self._leader(joined, asked, pool)
            if leader is None:
                failure = UnreachableReason("there is no leader")
            elif len(leader.ids) == 1 and unreachable:
                failure = UnreachableReason(
                    f"the leader {leader.address} lists no other members and may have formed a "
                    "separate cluster"
                )
            else:
                failure = self._confirm(leader, pool)
        if leader is None or failure:
            why = [one.why for one in (failure, *unreachable) if one]
            if failure and any(failure.denied):
                limits += (self._refusal([failure]),)
            elif isinstance(failure, Restricted) and failure.lasts:
                limits += (f"{failure.why}.",)
            return Poll(
                replace(build_unconfirmed_view(agents, why, limits), other_cluster=apart), agents
            )
        members, unknown = resolve_member_addresses(leader.members or (), agents)
        found = {
            one.address: replace(one.report, unhealthy_reason=self._complaint(one, leader, agents))
            for one in agents
        }
        risks = self._warnings(leader, joined, unreachable)
        view = RaftView(
            members, MemberListSource.CONFIRMED, found, unknown, limits, apart, warnings=risks
        )
        return Poll(view, agents, leader)

    def _warnings(
        self, leader: Agent, joined: Sequence[Agent], unreachable: Sequence[UnreachableReason]
    ) -> dict[str, str]:
        """What was seen → what to do: risky settings, and servers that run and do not count."""
        found = find_agent_warnings(
            self._kind, [one for one in joined if one.report.raft_id in leader.ids]
        )
        for one in joined:
            if one.report.raft_id not in leader.ids:
                found[f"{one.address} was removed from the cluster but is still running"] = (
                    "stop its task so that the leader does not add it back"
                )
        refusing = (one for one in unreachable if isinstance(one, Restricted) or any(one.denied))
        return found | {
            one.why: "the node counts as unreachable until it accepts requests again"
            for one in refusing
        }

    def _leader(
        self, agents: Sequence[Agent], asked: Sequence[str], pool: ConnectionPool
    ) -> Agent | None:
        """The server that leads in the highest term. If it was not asked, it is asked now."""
        knowing = [one for one in agents if one.report.leader]
        newest = max(knowing, key=lambda one: (one.report.term, one.leads), default=None)
        if newest is None or newest.leads:
            return newest
        at = next(m.address for m in newest.members or () if m.raft_id == newest.report.leader)
        found = None if at in asked else self.ask(at, pool)
        leads = isinstance(found, Agent) and found.leads and newest.report.raft_id in found.ids
        return found if leads else None

    def _confirm(self, leader: Agent, pool: ConnectionPool) -> UnreachableReason | None:
        """Return why the leader's list is not confirmed; ``None``: it is."""
        address, token = leader.address, self._access.security.token
        calls = [("PUT", _NO_OP, {"CleanupDeadServers": True})]
        if (self._managed or self._transfers) and token != self._tested_token:
            method, path = self._kind.rights_test
            calls.append((method, path.format(gossip=leader.gossip), {}))
        for method, path, body in calls:
            try:
                response = self.call(address, method, path, 2 * self._timeout, body, pool)
            except CallFailed as error:
                return UnreachableReason(f"a test write to {address} failed: {error}")
            seen = f"{address} returned {response} for {method} /v1/{path.partition('?')[0]}"
            if refusal := _refused(address, response, seen):
                return refusal
            if not response.ok or (path == _NO_OP and response.message != "false"):
                return UnreachableReason(seen)
        self._tested_token = token
        again = self.ask(address, pool)
        if isinstance(again, UnreachableReason):
            return again
        if _claim(again) != _claim(leader):
            return UnreachableReason(
                f"the Raft term or member list changed during a test write to {address}"
            )
        return None

    def _complaint(self, agent: Agent, leader: Agent, agents: Sequence[Agent]) -> str:
        """A version counts as wrong only against a majority, so that no new server can make the old
        ones look unhealthy."""
        far = [
            one.version
            for one in agents
            if one.report.raft_id in leader.ids and are_too_far_apart(one.version, agent.version)
        ]
        if 2 * len(far) > len(leader.ids):
            return (
                f"runs {self._kind.title} {format_version(agent.version)}, which is more than two "
                f"releases away from the other servers ({format_version(far[0])})"
            )
        if agent.report.raft_id not in leader.non_voters:
            return ""
        return _NEVER_VOTES if agent.replica else NO_VOTE

    def _unsupported(
        self, agents: Sequence[Agent], unreachable: Sequence[UnreachableReason]
    ) -> Iterator[str]:
        """Yield a sentence, with its remedy, for each trait that waiting does not change. A server
        that is still joining refuses every token, so refusals count only if nobody accepts us."""
        kind = self._kind
        if not agents:
            yield from describe_tls_problems(unreachable)
            if denied := [one for one in unreachable if any(one.denied)]:
                yield self._refusal(denied)
            yield from [f"{o.why}." for o in unreachable if isinstance(o, Restricted) and o.lasts][
                :1
            ]
            if stranger := next((one for one in unreachable if isinstance(one, Stranger)), None):
                yield f"{stranger.why}. Check raft.dialect and raft.port."
            return
        newest = max(agents, key=lambda one: one.version)  # one older task is a bad version
        runs = f"{newest.address} runs {kind.title} {format_version(newest.version)}"
        if newest.version < kind.oldest:
            yield (
                f"{runs}, but the oldest supported version is "
                f"{format_version(kind.oldest)}. Upgrade the "
                "cluster first."
            )
        elif self._transfers and any(o.leads and o.version < kind.transfers_from for o in agents):
            yield (
                f"The leader runs a {kind.title} version older than "
                f"{format_version(kind.transfers_from)}, which cannot transfer leadership. Set "
                'raft.without = ["transfer"].'
            )
        changes = (kind.join, REMOVE) if self._managed else ()
        needed = [*changes, *([kind.transfer[1]] if self._transfers else ())]
        # Only the leader is called, and a bad version on another server must stay replaceable.
        for one in agents:
            if one.leads and (paths := find_blocked_paths(one, needed)):
                yield (
                    f"{one.address} blocks the {paths[0]} endpoint, which deployments need. To "
                    f"fix this, {UNBLOCK}."
                )
        if all(one.raft_protocol < _RAFT_PROTOCOL for one in agents):
            yield f"{runs} with an old Raft protocol. Set raft_protocol = {_RAFT_PROTOCOL} first."

    def _refusal(self, denied: Sequence[UnreachableReason]) -> str:
        lacks = "was rejected" if self._access.known.token else "is missing"
        return (
            f'The ACL token {lacks}: {denied[0].why}. Set "token" in raft.secret to '
            f"{self._kind.rights}. See {self._kind.manual}."
        )


def _claim(agent: Agent) -> tuple[object, ...]:
    return agent.report.leader, agent.report.term, agent.members, agent.non_voters


def _with_clusters(agents: Sequence[Agent]) -> list[Agent]:
    """Name each server's cluster. None has an id, so lists that share a member are one cluster."""
    clusters: list[frozenset[str]] = []
    for agent in agents:
        apart = [one for one in clusters if not one & agent.ids]
        clusters = [*apart, agent.ids.union(*(one for one in clusters if one not in apart))]
    return [
        replace(agent, cluster=next((min(one) for one in clusters if one & agent.ids), ""))
        for agent in agents
    ]
