"""Changes the members of an ensemble with ``reconfig``, one server at a time.

An observer is ZooKeeper's learner. A new task is admitted as one before its server starts, and we
choose its id; the launcher reads that from the member list. Each change names the version of the
list that it was planned on, so two callers cannot both succeed, and no id is given twice.

ZooKeeper checks that the new list has a quorum of *connected* servers, and a frozen one counts as
connected for some seconds. So we count those that have just committed a write.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from kazoo.exceptions import BadArgumentsError, NoAuthError, ZookeeperError
from kazoo.protocol.serialization import Reconfig

from quorumshift.adapters.connection import CallFailed, Deadline, url_host
from quorumshift.domain.cluster.observation import RaftView, quorum
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import LOOK_AGAIN, READ_THE_LOG, refuse_if_leader
from quorumshift.servers.statuses import UnreachableReason, find
from quorumshift.servers.zookeeper import KIND
from quorumshift.servers.zookeeper.client import ZooKeeperClient
from quorumshift.servers.zookeeper.copies import ZooKeeperCopies
from quorumshift.servers.zookeeper.nodes import NEEDS_RIGHTS, Ensemble, Nodes, Server, Status

_IDS = range(1, 255)
"""The ids that ZooKeeper allows with all of its features."""


class ZooKeeperRaft:
    """An ensemble (implements :class:`~quorumshift.ports.RaftControl`). ``timeout`` and
    ``managed``: see :class:`Nodes`."""

    dialect = KIND.full_capabilities

    def __init__(
        self, client: ZooKeeperClient, timeout: float = 2.0, *, managed: bool = True
    ) -> None:
        self._client, self._timeout = client, timeout
        self._nodes = Nodes(client, timeout, managed=managed)

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once, and then the other members. Never raises."""
        return self._nodes.observe(addresses)[0]

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """See ``ports.raft.Comparing``."""
        return ZooKeeperCopies(self._client).compare(addresses)

    def why_unreachable(self, address: str) -> str:
        """See ``ports.CheckedRaft``."""
        view = self.observe([address])
        return "" if address in view.reports else " ".join(view.unknown)

    def admit(self, address: str, via: Sequence[str]) -> None:
        """List the node at ``address`` as an observer, with the ports of the others."""
        what = f"add {address} as an observer"
        view, source = self._confirmed(what, via)
        ensemble = source.ensemble
        for raft_id, listed in ensemble.servers.items():
            if listed.host == address:
                if not listed.votes or find(raft_id, view)[0]:
                    return
                raise ChangeRefused(
                    f"Cannot {what}: member {raft_id} already has that address. Remove that "
                    "member first"
                )
        taken = {int(one) & 0xFF for one in ensemble.servers}
        free = [one for one in _IDS if one not in taken]
        # Not the lowest one: a server that was just removed may still run under it.
        raft_id = str(free[ensemble.version % len(free)])
        like = ensemble.servers[min(ensemble.voters)]
        client = f";{url_host(address)}:{like.client.rpartition(':')[2]}"
        line = _line(raft_id, Server(address, like.ports, client, votes=False))
        self._reconfigure(what, source, line, "", lambda now: raft_id in now.servers)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make an observer a participant. It drops its clients, and follows again at once."""
        what = f"promote member {raft_id}"
        view, source = self._confirmed(what, via)
        server = source.ensemble.servers.get(raft_id)
        if server is None:
            raise ChangeRefused(f"Cannot {what}: member not found. Check the current member list")
        if server.votes:
            return
        if find(raft_id, view)[0] is None:
            raise Transient(
                f"Cannot {what}: the member has not started, or is not in sync. {LOOK_AGAIN}"
            )
        _require_quorum(what, source.ensemble.voters | {raft_id}, view)
        line = _line(raft_id, replace(server, votes=True))
        self._reconfigure(what, source, line, "", lambda now: raft_id in now.voters)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Raise: ZooKeeper has no call for it."""
        what = f"transfer leadership to member {raft_id}"
        self._confirmed(what, via)
        raise ChangeRefused(
            f"Cannot {what}: ZooKeeper does not support leadership transfer. Stop the leader "
            "instead"
        )

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads. Its server goes on serving, without a vote."""
        what = f"remove member {raft_id}"
        view, source = self._confirmed(what, via)
        if raft_id in source.ensemble.servers:
            refuse_if_leader(what, raft_id, view)
            _require_quorum(what, source.ensemble.voters - {raft_id}, view)
            self._reconfigure(what, source, "", raft_id, lambda now: raft_id not in now.servers)

    def _confirmed(self, what: str, via: Sequence[str]) -> tuple[RaftView, Status]:
        view, source = self._nodes.observe(via)
        if view.unsupported:
            raise ChangeRefused(f"Cannot {what}: {' '.join(view.unsupported)}")
        if source is None or view.unknown:
            raise Transient(f"Cannot {what}: {' '.join(view.unknown)} {LOOK_AGAIN}")
        if source.mode != "leader":
            raise Transient(f"Cannot {what}: the leader did not respond. {LOOK_AGAIN}")
        return view, source

    def _reconfigure(
        self, what: str, leader: Status, joins: str, leaves: str, done: Callable[[Ensemble], bool]
    ) -> None:
        at = leader.address
        try:
            with self._client.session(at, Deadline(self._timeout)) as session:
                session.call(Reconfig(joins, leaves, None, leader.ensemble.version))
        except NoAuthError:
            raise ChangeRefused(f"Cannot {what}: {at} denied permission. {NEEDS_RIGHTS}") from None
        except BadArgumentsError:
            raise ChangeRefused(
                f"Cannot {what}: {at} rejected the change as invalid. {READ_THE_LOG}"
            ) from None
        except ZookeeperError as error:  # another change came first, or a server is not in sync
            raise Transient(f"Cannot {what}: {at} returned {error!r}. {LOOK_AGAIN}") from None
        except CallFailed as error:  # it may have been made
            now = self._nodes.ask(at)
            if isinstance(now, UnreachableReason) or not done(now.ensemble):
                raise Transient(f"Cannot {what}: {at}: {error}. {LOOK_AGAIN}") from None


def _line(raft_id: str, server: Server) -> str:
    role = "participant" if server.votes else "observer"
    return f"server.{raft_id}={url_host(server.host)}{server.ports}:{role}{server.client}"


def _require_quorum(what: str, voters: frozenset[str], view: RaftView) -> None:
    """Raise ``Transient`` unless a quorum of these voters has answered."""
    answering = voters & {report.raft_id for report in view.reports.values()}
    if len(answering) < quorum(len(voters)):
        raise Transient(
            f"Cannot {what}: only {len(answering)} of the {len(voters)} voters in the new "
            f"configuration responded, which is not a quorum. {LOOK_AGAIN}"
        )
