"""Reads an ensemble: each server's mode, its member list, and whether it can commit a write.

``srvr`` cannot be trusted alone. It calls a removed server a follower, and a leader that has lost
its quorum goes on saying "leader" for some seconds. Nor does ``sync`` ask a quorum
(``Leader.processSync``). So each server must first commit a transaction that changes nothing, and
``/zookeeper/config`` is read after it in the same session.

ZooKeeper's epoch is the term, and the counter of a zxid is the index. A follower does not name its
leader, but an epoch has only one.
"""

from __future__ import annotations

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
    ip_address,
    tls_troubles,
    view_if_unqueryable,
)
from quorumshift.servers.zookeeper.client import Session, ZooKeeperClient
from quorumshift.servers.zookeeper.config import OLDEST, PAGE, SUPPORTED, TOO_NEW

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
_NO_VERSION = 2**31 - 1
"""A version that neither the member list nor its znode has, so that a write with it must fail."""
_SERVER = re.compile(r"server\.(\d+)=(\[[^\]]+\]|[^:]+)(:\d+:\d+)[^;]*?(:observer)?(;.*)?")
_ANY_ADDRESS = ("0.0.0.0", "::")
"""How a static list often names the server that reads it."""


@dataclass(frozen=True, slots=True)
class Server:
    """One line of the member list. ``ports``: ``:2888:3888``. ``client``: ``;0.0.0.0:2181``."""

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
        return frozenset(one for one, server in self.servers.items() if server.votes)


@dataclass(frozen=True, slots=True)
class Status:
    """A server that has just committed a write. ``obstacle``: why its members cannot be changed."""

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
    """A server that waiting cannot make readable."""


@dataclass(frozen=True, slots=True)
class Standalone(UnreachableReason):
    """A server that was started without a member list."""


def read_ensemble(text: str) -> Ensemble:
    """Parse ``/zookeeper/config``. Raises ``ValueError``."""
    servers, version = {}, None
    for line in text.split():
        if found := _SERVER.fullmatch(line):
            host = found[2].strip("[]")
            host = ip_address(host) or host
            servers[found[1]] = Server(host, found[3], found[5] or "", not found[4])
        elif re.fullmatch(r"version=[0-9a-f]+", line):
            version = int(line.removeprefix("version="), 16)
        elif line.startswith(("group.", "weight.")):
            raise ValueError("hierarchical quorums are not supported, only majority quorums")
        else:
            raise ValueError(f"could not parse {line[:LONGEST_TEXT]!r}")
    if version is None or not servers:
        raise ValueError("the server entries or the version are missing")
    if len({int(one) & 0xFF for one in servers}) < len(servers):
        raise ValueError("two server IDs have the same last byte. Use IDs from 1 to 255")
    return Ensemble(servers, version)


class Nodes:
    """Observes an ensemble. ``timeout``: seconds for all calls to one server. ``managed``: we
    change the members, so an ensemble that would refuse that is unsupported."""

    def __init__(self, client: ZooKeeperClient, timeout: float, *, managed: bool) -> None:
        self._client, self._timeout, self._managed = client, timeout, managed

    def observe(self, addresses: Sequence[str]) -> tuple[RaftView, Status | None]:
        """Return the view, and the server whose member list it has. Never raises."""
        if nothing := view_if_unqueryable(addresses, self._client.access.refresh):
            return nothing, None
        asked = list(dict.fromkeys(addresses))
        answers = dict(zip(asked, in_parallel(self.ask, asked), strict=True))
        view, source = combine(answers, static=not self._managed)
        # A member that answers and is no task must not be taken for dead, and removed.
        heard = {report.raft_id for report in view.reports.values()}
        silent = {one.address for one in view.members if one.raft_id not in heard} - answers.keys()
        if more := [one for one in silent if ip_address(one) and not has_port(asked[0])]:
            answers |= dict(zip(more, in_parallel(self.ask, more), strict=True))
            view, source = combine(answers, static=not self._managed)
        listed = {one.address for one in view.members}
        if source and ip_address(source.address) and not listed & view.reports.keys():
            why = (
                f"{source.address} is committing writes, but none of the servers in its member "
                f"list are. After a restore, {CONFIG} still lists the original ensemble's members "
                f"({PAGE})."
            )
            return replace(
                view, members=(), membership=MemberListSource.UNKNOWN, unknown=(why,)
            ), None
        return view, source

    def ask(self, address: str) -> Status | UnreachableReason:
        """Return the server's status, or why it has none."""
        deadline = Deadline(self._timeout)
        try:
            said = self._client.word(address, "srvr", deadline)
            if not said:
                raise NoReply("the server closed the connection")
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except CallFailed as error:
            plain = isinstance(error, NoReply) and not self._client.access.speaks_tls
            # A TLS port stays silent, because a record's header is longer than a word.
            secure = plain and speaks_tls(address, self._client.port, self._timeout / 2)
            return UnreachableReason(f"{address}: {error}", tls_at=address if secure else "")
        try:
            return _refusal(address, said) or self._status(address, said, deadline)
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

    def _status(self, address: str, said: str, deadline: Deadline) -> Status | UnreachableReason:
        fields = dict(re.findall(r"^(\w+): (\w+)", said, re.M))
        with self._client.session(address, deadline) as session:
            _commit(session, CheckVersion(CONFIG, -1))
            listed, _ = session.call(GetData(CONFIG, None))
            zxid, mode = session.zxid, fields["Mode"]
            obstacle = _obstacle(session) if self._managed and mode == "leader" else ""
        if mode == "leader" and int(fields["Zxid"], 16) >> 32 != zxid >> 32:
            return UnreachableReason(
                f"{address} reported itself as the leader, but an election finished during the "
                "check"
            )
        ensemble = read_ensemble((listed or b"").decode())
        own = (one for one in ensemble.servers if int(one) & 0xFF == session.server_byte)
        raft_id = next(own, str(session.server_byte))
        users = max(0, int(fields["Connections"]) - 1)  # one is ours
        return Status(address, raft_id, mode, zxid, ensemble, users, obstacle)


def _refusal(address: str, said: str) -> UnreachableReason | None:
    """Why the answer to ``srvr`` shows that no session is worth opening."""
    if "not currently serving" in said or "Mode: read-only" in said:
        return UnreachableReason(f"{address} {_NO_LEADER}")
    found = re.search(
        r"\AZookeeper version: (\d+)\.(\d+)\..*^Connections: \d+$.*^Zxid: 0x[0-9a-f]+$"
        r".*^Mode: (leader|follower|observer|standalone)$",
        said,
        re.M | re.S,
    )
    if not found:
        return Unsupported(
            f"{address} returned an unexpected response to srvr: {said[:LONGEST_TEXT]!r}. Check "
            "that raft.port is ZooKeeper's client port"
        )
    if not OLDEST <= (int(found[1]), int(found[2])) < TOO_NEW:
        return Unsupported(f"{address} runs ZooKeeper {found[1]}.{found[2]}, but {SUPPORTED}")
    return (
        Standalone(f"{address} is running in standalone mode") if found[3] == "standalone" else None
    )


def _commit(session: Session, operation: object) -> None:
    """Have a quorum commit a transaction of one operation. Raises ``ZookeeperError``."""
    for result in session.call(Transaction([operation])) or ():
        if isinstance(result, ZookeeperError):
            raise result


def _obstacle(session: Session) -> str:
    """Why ``reconfig`` would be refused, found with two writes that cannot succeed. ``reconfig``
    compares the version before it checks the rights, and ``setData`` after."""
    try:
        session.call(Reconfig(None, None, None, _NO_VERSION))
    except ZookeeperError as error:
        if error.args == (RECONFIG_DISABLED,):
            return f"Dynamic reconfiguration is disabled in the ensemble. {NEEDS_RECONFIG}"
    try:
        _commit(session, SetData(CONFIG, b"", _NO_VERSION))
    except NoAuthError:
        return f"ZooKeeper denied permission to change the member list. {NEEDS_RIGHTS}"
    except BadVersionError:
        pass
    return ""


def combine(
    answers: Mapping[str, Status | UnreachableReason], *, static: bool = False
) -> tuple[RaftView, Status | None]:
    """Return the view of these answers, and the server whose member list it has. Pure."""
    failed = [one for one in answers.values() if isinstance(one, UnreachableReason)]
    statuses = [one for one in answers.values() if isinstance(one, Status)]
    apart = [at for at, one in answers.items() if isinstance(one, Standalone)]
    if together := [one for one in statuses if len(one.ensemble.servers) > 1]:
        apart += [one.address for one in statuses if one not in together]
        statuses = together
    text = (
        "is running alone instead of joining the ensemble (configure its server list, for example "
        "in ZOO_SERVERS)"
    )
    others = dict.fromkeys(apart, text)
    unsupported = (
        *(f"{one.why}." for one in failed if isinstance(one, Unsupported)),
        *(f"{one.obstacle}." for one in statuses if one.obstacle),
        *tls_troubles(failed),
    )
    if not statuses:
        why = f"No server confirmed the member list ({'; '.join(one.why for one in failed)})."
        if len(failed) == 1 and failed[0].why.endswith(_NO_LEADER):
            why += (
                " A leader with leaderServes=no also responds this way, and that setting is not "
                "supported."
            )
        return RaftView((), MemberListSource.UNKNOWN, {}, (why,), unsupported, others), None
    leaders = [one for one in statuses if one.mode == "leader"]
    source = max(statuses, key=lambda one: (one.epoch, one in leaders, one.zxid))
    reports = {one.address: _report(one, leaders) for one in statuses}
    unknown = []
    if len(leaders) > 1:
        unknown.append(
            f"{' and '.join(one.address for one in leaders)} are each acting as the leader and "
            "committing writes. If this persists, they are in different ensembles. Configure the "
            "same server list on every node."
        )
    if not leaders and (idle := [one.why for one in failed if one.why.endswith(_NO_LEADER)]):
        unknown.append(
            "Followers are committing writes, but no server reports being the leader "
            f"({'; '.join(idle)}). If this persists, the leader is not serving clients "
            "(leaderServes=no), which is not supported."
        )
    members = tuple(_members(source.ensemble, statuses, static=static))
    unknown += [
        one.why_not_located()
        for one in members
        if one.address not in reports and not ip_address(one.address)
    ]
    view = RaftView(
        members, MemberListSource.CONFIRMED, reports, tuple(unknown), unsupported, others
    )
    return view, source


def _members(
    ensemble: Ensemble, statuses: Sequence[Status], *, static: bool
) -> Iterator[RaftMember]:
    """The members. One that is not listed by its IP address is where it answers. So is a static
    one: each server goes by its own file, and the stored list may be that of an earlier leader."""
    where = {one.raft_id: one.address for one in statuses}
    for raft_id, server in ensemble.servers.items():
        address = f"server.{raft_id}" if server.host in _ANY_ADDRESS else server.host
        if raft_id in where and (static or not ip_address(address) or has_port(where[raft_id])):
            address = where[raft_id]
        yield RaftMember(raft_id, address, RaftRole.VOTER if server.votes else RaftRole.LEARNER)


def _report(status: Status, leaders: Sequence[Status]) -> MemberStatus:
    index = status.zxid & 0xFFFFFFFF
    return MemberStatus(
        raft_id=status.raft_id,
        term=status.epoch,
        leader=next((one.raft_id for one in leaders if one.epoch == status.epoch), None),
        last_index=index,
        applied_index=index,
        voters=status.ensemble.voters,
        connections=status.connections,
        learns=status.mode == "observer",
    )
