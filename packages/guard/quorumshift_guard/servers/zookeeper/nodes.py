"""Reads an ensemble: each server's mode, its member list, and whether it can commit a write.

``srvr`` cannot be trusted alone. It calls a removed server a follower, and a leader that has lost
its quorum goes on saying "leader" for some seconds. Nor does ``sync`` ask a quorum
(``Leader.processSync``). So each server must first commit a transaction that changes nothing, and
``/zookeeper/config`` is read after it in the same session.

ZooKeeper's epoch is the term, and the counter of a zxid is the index. A follower does not name its
leader, but an epoch has only one.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from kazoo.exceptions import BadVersionError, NoAuthError, ZookeeperError
from kazoo.protocol.serialization import CheckVersion, GetData, Reconfig, SetData, Transaction

from quorumshift.adapters.connection import (
    LONGEST_TEXT,
    CallFailed,
    Deadline,
    NoReply,
    Untrusted,
    has_port,
    in_parallel,
    speaks_tls,
)
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.servers.statuses import (
    UnreachableReason,
    describe_tls_problems,
    normalize_ip,
    view_if_unqueryable,
)
from quorumshift_guard.servers.zookeeper.client import Session, ZooKeeperClient
from quorumshift_guard.servers.zookeeper.config import OLDEST, PAGE, SUPPORTED, TOO_NEW

CONFIG = "/zookeeper/config"
RECONFIG_DISABLED = -123
"""An error code for which kazoo has no class."""
NEEDS_RECONFIG = (
    'Set reconfigEnabled=true on every server, or use cluster.membership = "static" with a service '
    "for each node"
)
NEEDS_RIGHTS = (
    f"Store the credentials of a user with write access to {CONFIG} in raft.secret ({PAGE})"
)
_NOT_SIGNED_IN = -124
"""The error code with which a server closes a session that lacks a required sign-in."""
_NEEDS_SIGN_IN = (
    "closes unauthenticated sessions (sessionRequireClientSASLAuth or enforce.auth.enabled), and "
    f"quorumshift does not support SASL. See {PAGE} to set up password authentication"
)
_NO_LEADER = "has no leader"
_IMPOSSIBLE_VERSION = 2**31 - 1
"""A version that neither the member list nor its znode has, so that a write with it must fail."""
_SERVER = re.compile(r"server\.(\d+)=(\[[^\]]+\]|[^:]+)(:\d+:\d+)[^;]*?(:observer)?(;.*)?")
_ANY_ADDRESS = ("0.0.0.0", "::")
"""How a static list often names the server that reads it."""


@dataclass(frozen=True, slots=True)
class Server:
    """One line of the member list. ``ports`` and ``client`` keep their separators, as in
    ``:2888:3888`` and ``;0.0.0.0:2181``."""

    host: str
    ports: str
    client: str
    votes: bool


@dataclass(frozen=True, slots=True)
class Ensemble:
    """The member list, by server id, and the version that a change of it must name."""

    servers: Mapping[str, Server]
    version: int

    @property
    def voters(self) -> frozenset[str]:
        """The ids of the participants."""
        return frozenset(server_id for server_id, server in self.servers.items() if server.votes)


@dataclass(frozen=True, slots=True)
class Status:
    """The status of a server that has just committed a write. ``obstacle`` is why it would refuse
    to change the member list, if it would."""

    address: str
    raft_id: str
    mode: str
    zxid: int
    ensemble: Ensemble
    connections: int
    obstacle: str

    @property
    def epoch(self) -> int:
        """The epoch in which it committed the write."""
        return self.zxid >> 32


@dataclass(frozen=True, slots=True)
class Unsupported(UnreachableReason):
    """A server that can't be read, for a reason that waiting won't fix."""


@dataclass(frozen=True, slots=True)
class Standalone(UnreachableReason):
    """A server that was started without a member list."""


def parse_ensemble(text: str) -> Ensemble:
    """Parse ``/zookeeper/config``, which has a hexadecimal ``version=`` line, and lines such as
    ``server.1=10.0.0.1:2888:3888:participant;0.0.0.0:2181``. Raises ``ValueError``."""
    servers, version = {}, None
    for line in text.split():
        if match := _SERVER.fullmatch(line):
            server_id, host, ports, observer, client = match.groups()
            host = host.strip("[]")
            host = normalize_ip(host) or host
            servers[server_id] = Server(host, ports, client or "", votes=not observer)
        elif re.fullmatch(r"version=[0-9a-f]+", line):
            version = int(line.removeprefix("version="), 16)
        elif line.startswith(("group.", "weight.")):
            raise ValueError("hierarchical quorums are not supported, only majority quorums")
        else:
            raise ValueError(f"could not parse {line[:LONGEST_TEXT]!r}")
    if version is None or not servers:
        raise ValueError("the server entries or the version are missing")
    if len({int(server_id) & 0xFF for server_id in servers}) < len(servers):
        raise ValueError("two server IDs have the same last byte. Use IDs from 1 to 255")
    return Ensemble(servers, version)


class Nodes:
    """Observes an ensemble. ``timeout``: seconds for all calls to one server. ``managed``: we
    change the members, so an ensemble that would refuse that is unsupported."""

    def __init__(self, client: ZooKeeperClient, timeout: float, *, managed: bool) -> None:
        self._client, self._timeout, self._managed = client, timeout, managed

    def observe(self, addresses: Sequence[str]) -> tuple[RaftView, Status | None]:
        """Query these servers, and any other members that they list. Return the view, and the
        status of the server that supplied its member list. Never raises."""
        if empty_view := view_if_unqueryable(addresses, self._client.access.refresh):
            return empty_view, None
        targets = list(dict.fromkeys(addresses))
        answers = dict(zip(targets, in_parallel(self.query_server, targets), strict=True))
        view, source = combine_answers(answers, static=not self._managed)
        # A member outside the given addresses may be alive. Query it, so it isn't removed as dead.
        responding_ids = {report.raft_id for report in view.reports.values()}
        unqueried = {
            member.address for member in view.members if member.raft_id not in responding_ids
        } - answers.keys()
        # Skip that if the nodes have their own ports, since an IP address then identifies none.
        if extra_targets := [
            address for address in unqueried if normalize_ip(address) and not has_port(targets[0])
        ]:
            answers |= dict(
                zip(extra_targets, in_parallel(self.query_server, extra_targets), strict=True)
            )
            view, source = combine_answers(answers, static=not self._managed)
        listed = {member.address for member in view.members}
        if source and normalize_ip(source.address) and not listed & view.reports.keys():
            why = (
                f"{source.address} is committing writes, but none of the servers in its member "
                f"list are. After a restore, {CONFIG} still lists the original ensemble's members "
                f"({PAGE})."
            )
            return replace(
                view, members=(), membership=MemberListSource.UNKNOWN, unknown=(why,)
            ), None
        return view, source

    def query_server(self, address: str) -> Status | UnreachableReason:
        """Return the server's status, or why it has none."""
        deadline = Deadline(self._timeout)
        try:
            srvr_output = self._client.run_command(address, "srvr", deadline)
            if not srvr_output:
                raise NoReply("the server closed the connection")
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except CallFailed as error:
            sent_plaintext = isinstance(error, NoReply) and not self._client.access.speaks_tls
            # A TLS port stays silent, because a record's header is longer than a word.
            needs_tls = sent_plaintext and speaks_tls(address, self._client.port, self._timeout / 2)
            return UnreachableReason(f"{address}: {error}", tls_at=address if needs_tls else "")
        try:
            return _find_srvr_problem(address, srvr_output) or self._read_status(
                address, srvr_output, deadline
            )
        except CallFailed as error:
            return UnreachableReason(f"{address} could not commit a test write: {error}")
        except NoAuthError:
            return Unsupported(f"{address} denied read access to {CONFIG}. {NEEDS_RIGHTS}")
        except ZookeeperError as error:
            if error.args == (_NOT_SIGNED_IN,):
                return Unsupported(f"{address} {_NEEDS_SIGN_IN}")
            return UnreachableReason(f"{address} returned {error!r}")
        except ValueError as error:
            return Unsupported(f"Cannot use the member list from {address}: {error}")

    def _read_status(
        self, address: str, srvr_output: str, deadline: Deadline
    ) -> Status | UnreachableReason:
        """Commit a no-op transaction through a server, then read its member list and identify it.

        The upper 32 bits of a zxid are the epoch. A session reveals only the last byte of the
        server's ID.
        """
        fields = dict(re.findall(r"^(\w+): (\w+)", srvr_output, re.M))
        with self._client.session(address, deadline) as session:
            _commit(session, CheckVersion(CONFIG, -1))  # -1 matches any version
            config_data, _ = session.call(GetData(CONFIG, None))
            zxid, mode = session.zxid, fields["Mode"]
            obstacle = (
                _explain_reconfig_refusal(session) if self._managed and mode == "leader" else ""
            )
        if mode == "leader" and int(fields["Zxid"], 16) >> 32 != zxid >> 32:
            return UnreachableReason(
                f"{address} reported itself as the leader, but an election finished during the "
                "check"
            )
        ensemble = parse_ensemble((config_data or b"").decode())
        matching_ids = (
            server_id
            for server_id in ensemble.servers
            if int(server_id) & 0xFF == session.server_byte
        )
        raft_id = next(matching_ids, str(session.server_byte))
        clients = max(0, int(fields["Connections"]) - 1)  # one is ours
        return Status(address, raft_id, mode, zxid, ensemble, clients, obstacle)


def _find_srvr_problem(address: str, srvr_output: str) -> UnreachableReason | None:
    """Return a reason if the ``srvr`` output shows that opening a session is pointless."""
    if "not currently serving" in srvr_output or "Mode: read-only" in srvr_output:
        return UnreachableReason(f"{address} {_NO_LEADER}")
    match = re.search(
        r"\AZookeeper version: (\d+)\.(\d+)\..*^Connections: \d+$.*^Zxid: 0x[0-9a-f]+$"
        r".*^Mode: (leader|follower|observer|standalone)$",
        srvr_output,
        re.M | re.S,
    )
    if not match:
        return Unsupported(
            f"{address} returned an unexpected response to srvr: "
            f"{srvr_output[:LONGEST_TEXT]!r}. Check that raft.port is ZooKeeper's client port"
        )
    major, minor, mode = match.groups()
    if not OLDEST <= (int(major), int(minor)) < TOO_NEW:
        return Unsupported(f"{address} runs ZooKeeper {major}.{minor}, but {SUPPORTED}")
    return Standalone(f"{address} is running in standalone mode") if mode == "standalone" else None


def _commit(session: Session, operation: object) -> None:
    """Have a quorum commit a transaction of one operation. Raises ``ZookeeperError``."""
    for result in session.call(Transaction([operation])) or ():
        if isinstance(result, ZookeeperError):
            raise result


def _explain_reconfig_refusal(session: Session) -> str:
    """Return why ZooKeeper would refuse ``reconfig``, or an empty string.

    This tries two writes that can't succeed. ``reconfig`` shows whether the feature is enabled, but
    checks the version before the permissions, so ``setData`` is needed to test those.
    """
    try:
        session.call(
            Reconfig(joining=None, leaving=None, new_members=None, config_id=_IMPOSSIBLE_VERSION)
        )
    except ZookeeperError as error:
        if error.args == (RECONFIG_DISABLED,):
            return f"Dynamic reconfiguration is disabled in the ensemble. {NEEDS_RECONFIG}"
    try:
        _commit(session, SetData(CONFIG, b"", _IMPOSSIBLE_VERSION))
    except NoAuthError:
        return f"ZooKeeper denied permission to change the member list. {NEEDS_RIGHTS}"
    except BadVersionError:
        pass
    return ""


def combine_answers(
    answers: Mapping[str, Status | UnreachableReason], *, static: bool = False
) -> tuple[RaftView, Status | None]:
    """Build a view from the servers' answers, without I/O. Also return the status that supplied the
    member list, which is from the newest epoch and preferably from its leader."""
    failed = [node for node in answers.values() if isinstance(node, UnreachableReason)]
    statuses = [node for node in answers.values() if isinstance(node, Status)]
    standalone = [address for address, node in answers.items() if isinstance(node, Standalone)]
    # If any server has peers, a server that lists only itself is outside the ensemble.
    if clustered := [node for node in statuses if len(node.ensemble.servers) > 1]:
        standalone += [node.address for node in statuses if node not in clustered]
        statuses = clustered
    standalone_reason = (
        "is running alone instead of joining the ensemble (configure its server list, for example "
        "in ZOO_SERVERS)"
    )
    outsiders = dict.fromkeys(standalone, standalone_reason)
    unsupported = (
        *(f"{node.why}." for node in failed if isinstance(node, Unsupported)),
        *(f"{node.obstacle}." for node in statuses if node.obstacle),
        *describe_tls_problems(failed),
    )
    if not statuses:
        why = f"No server confirmed the member list ({'; '.join(node.why for node in failed)})."
        if len(failed) == 1 and failed[0].why.endswith(_NO_LEADER):
            why += (
                " A leader with leaderServes=no also responds this way, and that setting is not "
                "supported."
            )
        return RaftView(
            (),
            MemberListSource.UNKNOWN,
            reports={},
            unknown=(why,),
            unsupported=unsupported,
            other_cluster=outsiders,
        ), None
    leaders = [node for node in statuses if node.mode == "leader"]
    source = max(statuses, key=lambda node: (node.epoch, node in leaders, node.zxid))
    reports = {node.address: _build_member_status(node, leaders) for node in statuses}
    unknown = []
    if len(leaders) > 1:
        unknown.append(
            f"{' and '.join(node.address for node in leaders)} are each acting as the leader and "
            "committing writes. If this persists, they are in different ensembles. Configure the "
            "same server list on every node."
        )
    if not leaders and (
        leaderless := [node.why for node in failed if node.why.endswith(_NO_LEADER)]
    ):
        unknown.append(
            "Followers are committing writes, but no server reports being the leader "
            f"({'; '.join(leaderless)}). If this persists, the leader is not serving clients "
            "(leaderServes=no), which is not supported."
        )
    members = tuple(_locate_members(source.ensemble, statuses, static=static))
    unknown += [
        node.why_not_located()
        for node in members
        if node.address not in reports and not normalize_ip(node.address)
    ]
    view = RaftView(
        members,
        MemberListSource.CONFIRMED,
        reports,
        unknown=tuple(unknown),
        unsupported=unsupported,
        other_cluster=outsiders,
    )
    return view, source


def _locate_members(
    ensemble: Ensemble, statuses: Sequence[Status], *, static: bool
) -> Iterator[RaftMember]:
    """Yield the members with their addresses.

    A member that isn't listed by IP address gets the address at which it responded. So does a
    static member, because each server uses its own file, and the stored list may be an earlier
    leader's.
    """
    address_by_id = {status.raft_id: status.address for status in statuses}
    for raft_id, server in ensemble.servers.items():
        address = f"server.{raft_id}" if server.host in _ANY_ADDRESS else server.host
        if raft_id in address_by_id and (
            static or not normalize_ip(address) or has_port(address_by_id[raft_id])
        ):
            address = address_by_id[raft_id]
        yield RaftMember(raft_id, address, RaftRole.VOTER if server.votes else RaftRole.LEARNER)


def _build_member_status(status: Status, leaders: Sequence[Status]) -> MemberStatus:
    index = status.zxid & 0xFFFFFFFF  # the counter within the epoch
    return MemberStatus(
        raft_id=status.raft_id,
        term=status.epoch,
        leader=next((leader.raft_id for leader in leaders if leader.epoch == status.epoch), None),
        last_index=index,
        applied_index=index,
        voters=status.ensemble.voters,
        connections=status.connections,
        learns=status.mode == "observer",
    )
