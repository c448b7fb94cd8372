"""Changes the members of an ensemble with ``reconfig``, one server at a time.

An observer is ZooKeeper's learner. A new task is admitted as one before its server starts, and we
choose its id; the launcher reads that from the member list. Each change names the version of the
list that it was planned on, so two callers cannot both succeed, and no id is given twice.

ZooKeeper checks that the new list has a quorum of *connected* servers, and a frozen one counts as
connected for some seconds. So we count those that have just committed a write.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from kazoo.exceptions import BadArgumentsError, NoAuthError, ZookeeperError
from kazoo.protocol.serialization import Reconfig

from quorumshift.adapters.connection import CallFailed, Deadline, url_host
from quorumshift.domain.cluster.observation import RaftView, quorum
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.changes import CHECK_LOG_ADVICE, RETRY_ADVICE, refuse_if_leader
from quorumshift.servers.statuses import UnreachableReason, locate_member
from quorumshift_guard.servers.zookeeper import KIND
from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
from quorumshift_guard.servers.zookeeper.copies import ZooKeeperCopies
from quorumshift_guard.servers.zookeeper.nodes import NEEDS_RIGHTS, Ensemble, Nodes, Server, Status

_IDS = range(1, 255)
"""The ids that ZooKeeper allows with all of its features."""


class ZooKeeperRaft:
    """An ensemble (implements :class:`~quorumshift.ports.raft.RaftControl`). ``timeout`` limits the
    calls to one server. With ``managed`` membership, the ensemble must allow ``reconfig``."""

    dialect = KIND.full_capabilities
    abilities = KIND.abilities

    def __init__(
        self, client: ZooKeeperClient, timeout: float = 2.0, *, managed: bool = True
    ) -> None:
        self._client, self._timeout = client, timeout
        self._nodes = Nodes(client, timeout, managed=managed)

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once, and then the other members. Never raises."""
        return self._nodes.observe(addresses)[0]

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Check whether the servers have the same data."""
        return ZooKeeperCopies(self._client).compare(addresses)

    def why_unreachable(self, address: str) -> str:
        """Return why a server's status can't be read, or an empty string."""
        view = self.observe([address])
        return "" if address in view.reports else " ".join(view.unknown)

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Add the node at ``address`` as an observer, with an unused ID and the same ports as a
        voter. Do nothing if it's already an observer or a responding voter."""
        action = f"add {address} as an observer"
        view, leader = self._require_leader(action, via)
        ensemble = leader.ensemble
        for raft_id, server in ensemble.servers.items():
            if server.host == address:
                if not server.votes or locate_member(raft_id, view)[0]:
                    return
                raise ChangeRefused(
                    f"Cannot {action}: member {raft_id} already has that address. Remove that "
                    "member first"
                )
        # A session reveals only the last byte of its server's ID, so that byte must be unique.
        used_ids = {int(server_id) & 0xFF for server_id in ensemble.servers}
        free_ids = [server_id for server_id in _IDS if server_id not in used_ids]
        # Don't always take the lowest free ID: a server that was just removed may still use it.
        raft_id = str(free_ids[ensemble.version % len(free_ids)])
        template = ensemble.servers[min(ensemble.voters)]
        client = f";{url_host(address)}:{template.client.rpartition(':')[2]}"
        line = _format_server_line(raft_id, Server(address, template.ports, client, votes=False))
        self._reconfigure(
            action,
            leader,
            line,
            leaving_id="",
            is_applied=lambda updated: raft_id in updated.servers,
        )

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make an observer a participant. It drops its clients, and follows again at once."""
        action = f"promote member {raft_id}"
        view, leader = self._require_leader(action, via)
        server = leader.ensemble.servers.get(raft_id)
        if server is None:
            raise ChangeRefused(f"Cannot {action}: member not found. Check the current member list")
        if server.votes:
            return
        if locate_member(raft_id, view)[0] is None:  # it reported no status
            raise Transient(
                f"Cannot {action}: the member has not started, or is not in sync. {RETRY_ADVICE}"
            )
        _require_quorum(action, leader.ensemble.voters | {raft_id}, view)
        line = _format_server_line(raft_id, replace(server, votes=True))
        self._reconfigure(
            action,
            leader,
            line,
            leaving_id="",
            is_applied=lambda updated: raft_id in updated.voters,
        )

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Raise: ZooKeeper has no call for it."""
        action = f"transfer leadership to member {raft_id}"
        self._require_leader(action, via)
        raise ChangeRefused(
            f"Cannot {action}: ZooKeeper does not support leadership transfer. Stop the leader "
            "instead"
        )

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads. Its server goes on serving, without a vote."""
        action = f"remove member {raft_id}"
        view, leader = self._require_leader(action, via)
        if raft_id in leader.ensemble.servers:
            refuse_if_leader(action, raft_id, view)
            _require_quorum(action, leader.ensemble.voters - {raft_id}, view)
            self._reconfigure(
                action,
                leader,
                joining_line="",
                leaving_id=raft_id,
                is_applied=lambda updated: raft_id not in updated.servers,
            )

    def _require_leader(self, action: str, via: Sequence[str]) -> tuple[RaftView, Status]:
        """Observe the ensemble before a change, and return the view and the leader's status. Raise
        unless the leader confirms the member list. ``action`` describes the change for errors."""
        view, source = self._nodes.observe(via)
        if view.unsupported:
            raise ChangeRefused(f"Cannot {action}: {' '.join(view.unsupported)}")
        if source is None or view.unknown:
            raise Transient(f"Cannot {action}: {' '.join(view.unknown)} {RETRY_ADVICE}")
        if source.mode != "leader":
            raise Transient(f"Cannot {action}: the leader did not respond. {RETRY_ADVICE}")
        return view, source

    def _reconfigure(
        self,
        action: str,
        leader: Status,
        joining_line: str,
        leaving_id: str,
        is_applied: Callable[[Ensemble], bool],
    ) -> None:
        """Send ``reconfig`` to the leader, to add or update ``joining_line`` or to remove
        ``leaving_id``. If the connection fails, ``is_applied`` checks whether the member list
        changed anyway."""
        address = leader.address
        try:
            with self._client.session(address, Deadline(self._timeout)) as session:
                session.call(
                    Reconfig(
                        joining=joining_line,
                        leaving=leaving_id,
                        new_members=None,
                        config_id=leader.ensemble.version,
                    )
                )
        except NoAuthError:
            raise ChangeRefused(
                f"Cannot {action}: {address} denied permission. {NEEDS_RIGHTS}"
            ) from None
        except BadArgumentsError:
            raise ChangeRefused(
                f"Cannot {action}: {address} rejected the change as invalid. {CHECK_LOG_ADVICE}"
            ) from None
        except ZookeeperError as error:  # another change came first, or a server is not in sync
            raise Transient(
                f"Cannot {action}: {address} returned {error!r}. {RETRY_ADVICE}"
            ) from None
        except CallFailed as error:  # the change may have been applied anyway
            status = self._nodes.query_server(address)
            if isinstance(status, UnreachableReason) or not is_applied(status.ensemble):
                raise Transient(f"Cannot {action}: {address}: {error}. {RETRY_ADVICE}") from None


def _format_server_line(raft_id: str, server: Server) -> str:
    """Return a line such as ``server.4=10.0.0.4:2888:3888:observer;10.0.0.4:2181``."""
    role = "participant" if server.votes else "observer"
    return f"server.{raft_id}={url_host(server.host)}{server.ports}:{role}{server.client}"


def _require_quorum(action: str, voters: frozenset[str], view: RaftView) -> None:
    """Raise ``Transient`` unless a quorum of these voters has answered."""
    answering = voters & {report.raft_id for report in view.reports.values()}
    if len(answering) < quorum(len(voters)):
        raise Transient(
            f"Cannot {action}: only {len(answering)} of the {len(voters)} voters in the new "
            f"configuration responded, which is not a quorum. {RETRY_ADVICE}"
        )
