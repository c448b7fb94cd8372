"""Observes an etcd cluster: each node's status, and the member list as a quorum knows it.

How etcd's server behaves, and what this adapter makes of it:

- ``raftIndex`` is the index that a node knows to be *committed*, not the end of its log.
  ``raftTerm`` is the term of the last entry that it has *applied*; the header has the same value.
- A learner answers its status and serializable reads, and refuses the rest.
- ``linearizable`` in a request for the member list is new in 3.5. Older versions answer from
  memory, which confirms nothing, so this adapter cannot work with such a cluster.
- With authentication on, before 3.5.28 everybody may read the member list and the status. Every
  change needs a user. So does a serializable read of one key, which costs no quorum and changes
  nothing; that is how we test. A change also needs the role root, which only a quorum can test.
- A listener that only speaks TLS closes the connection without an answer.

A status's ``refusal`` is the error with which the node rejected our user. It's empty if the node
accepted the user, and ``None`` if the test got no response. ``report.learns`` marks a learner.
"""

import copy
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from http.client import BadStatusLine
from ssl import SSLEOFError

from quorumshift.adapters.connection import (
    Closed,
    Deadline,
    NoReply,
    NotSent,
    TimedOut,
    Untrusted,
    speaks_tls,
)
from quorumshift.adapters.http import COMMON_NAME, NO_PAGE, JsonResponse
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.version_numbers import format_version
from quorumshift.servers.etcd.client import EtcdClient, lacks_token, refuses_us
from quorumshift.servers.etcd.restore_records import (
    MemberList,
    attach_restore,
    parse_member_list,
)
from quorumshift.servers.etcd.view import (
    MIN_VERSION,
    EtcdStatus,
    Peers,
    parse_peer_scheme,
    parse_status,
)
from quorumshift.servers.replaced_members import split_off_replaced_members
from quorumshift.servers.statuses import (
    UnreachableReason,
    build_unconfirmed_view,
    describe_split_clusters,
    describe_tls_problems,
    find_self_bootstrapped_nodes,
    index_reports_by_address,
    resolve_member_addresses,
    view_if_unqueryable,
)

_JOIN_HINT = " by fixing --initial-cluster-state"
_STATUS = "/v3/maintenance/status"
_LIST = "/v3/cluster/member/list"
_ONLY_GRPC = "only accepts gRPC"
_UNKNOWN_HOST = "HTTP 421"
_ERRORS_REQUIRING_GRPC = {
    NO_PAGE: "etcd's JSON gateway is not enabled on the nodes.",
    _ONLY_GRPC: (
        "The nodes only accept gRPC on this port, for example because --listen-client-http-urls "
        "is set."
    ),
    _UNKNOWN_HOST: (
        "etcd's JSON gateway rejects requests sent to the nodes' addresses (--host-whitelist)."
    ),
    COMMON_NAME: (
        "When authentication is enabled, etcd's JSON gateway rejects client certificates that "
        "have a common name."
    ),
}
"""etcd's error in plain text → what it means."""


class EtcdNodes:
    """Queries a service's nodes. ``timeout``: seconds for one call to one node."""

    def __init__(self, client: EtcdClient, timeout: float, peers: Peers | None = None) -> None:
        self._peers = peers
        self._client = client
        self._timeout = timeout

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once, then read the member list through a quorum.

        Never raises. The report of a node that bootstrapped its own cluster is left out. If the
        nodes belong to several clusters in any other way, the member list is unknown, because
        nobody can tell which cluster is the service's.
        """
        unique_addresses = tuple(dict.fromkeys(addresses))
        if (view := view_if_unqueryable(unique_addresses, self._client.refresh)) is not None:
            return view
        # Use a copy whose client reuses TLS connections until this observation ends.
        with self._client.for_one_observation() as reader:
            nodes = copy.copy(self)
            nodes._client = reader
            return nodes._build_view(unique_addresses)

    def _build_view(self, addresses: Sequence[str]) -> RaftView:
        """Fetch every status, and describe the cluster without any member that a restore has
        replaced."""
        with ThreadPoolExecutor(max_workers=len(addresses)) as pool:
            answers = list(pool.map(self.fetch_status, addresses))
            answers = list(pool.map(self._retry_if_token_missing, addresses, answers))
        statuses = [answer for answer in answers if isinstance(answer, EtcdStatus)]
        unreachable = [answer for answer in answers if isinstance(answer, UnreachableReason)]
        statuses, finishing_restore = split_off_replaced_members(statuses)
        view = self._describe_cluster(statuses, unreachable)
        return replace(view, restore=view.restore or finishing_restore)

    def _describe_cluster(
        self, statuses: list[EtcdStatus], unreachable: list[UnreachableReason]
    ) -> RaftView:
        """Exclude the nodes that formed their own cluster or wrongly reject our user, and ask the
        rest for a confirmed member list."""
        lone_nodes = find_self_bootstrapped_nodes(statuses, _JOIN_HINT)
        statuses = [node for node in statuses if node.address not in lone_nodes]
        if len({node.cluster for node in statuses}) > 1:
            warning = describe_split_clusters(statuses, _JOIN_HINT)
            return RaftView(
                (), MemberListSource.UNKNOWN, index_reports_by_address(statuses), unknown=(warning,)
            )
        statuses, refusing = _split_off_rejecting_nodes(statuses)
        unreachable += refusing
        confirmed_members = self.fetch_confirmed_members(
            [node.address for node in statuses if node.can_confirm_members]
        )
        if confirmed_members is not None:
            statuses = [self._check_change_permission(node) for node in statuses]
        limitations = describe_unsupported_setup(
            statuses,
            unreachable,
            confirmed=confirmed_members is not None,
            has_user=self._client.has_user,
        )
        if confirmed_members is None:
            restores = [node.restore for node in statuses if node.restore]
            return replace(
                build_unconfirmed_view(statuses, [node.why for node in unreachable], limitations),
                other_cluster=lone_nodes,
                restore=max(restores, key=lambda restore: restore.blocks_writes, default=None),
            )
        members, warnings = resolve_member_addresses(confirmed_members.members, statuses)
        return RaftView(
            members,
            MemberListSource.CONFIRMED,
            index_reports_by_address(statuses),
            unknown=warnings,
            unsupported=limitations,
            other_cluster=lone_nodes,
            restore=confirmed_members.restore,
        )

    def _check_change_permission(self, status: EtcdStatus) -> EtcdStatus:
        """If this node leads and lets our user read, test whether the user may also change members.
        Return the status with any rejection in ``refusal``."""
        if status.refusal != "" or status.report.leader != status.report.raft_id:
            return status
        return replace(
            status, refusal=self._client.refusal_of_changes(status.address, self._timeout)
        )

    def _retry_if_token_missing(
        self, address: str, status: EtcdStatus | UnreachableReason
    ) -> EtcdStatus | UnreachableReason:
        """Query a learner again if it was queried before any voter had signed us in."""
        was_too_early = isinstance(status, UnreachableReason) and lacks_token(status.why)
        return self.fetch_status(address) if was_too_early else status

    def fetch_status(self, address: str) -> EtcdStatus | UnreachableReason:
        """Fetch a node's status, or return why it's unreachable. For a voter, also fetch its local
        member list, and test whether it accepts our user."""
        deadline = Deadline(self._timeout)
        try:
            status = self.post(address, _STATUS, {})
            if not status.ok:
                denied = (address, status.message) if refuses_us(status.message) else ("", "")
                return UnreachableReason(f"{address} returned {status}", denied=denied)
            is_learner = bool(status.body.get("isLearner"))
            listed = (
                None
                if is_learner
                else self._fetch_members(address, deadline.remaining(), linearizable=False)
            )
            refusal = "" if is_learner else self._client.refusal(address, deadline.remaining())
            members = listed.members if listed else None
            parsed = parse_status(address, status.body, members, refusal=refusal)
            return attach_restore(parsed, listed.restore) if listed else parsed
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except (NotSent, TimedOut, ValueError) as error:
            return UnreachableReason(f"{address}: {error}")
        except NoReply as error:
            return self._diagnose_protocol_mismatch(address, error, deadline)

    def _diagnose_protocol_mismatch(
        self, address: str, error: NoReply, deadline: Deadline
    ) -> UnreachableReason:
        """Explain why a node sent no usable response, probing whether it requires TLS or gRPC."""
        client = self._client
        reason = f"{address}: {error}"
        closed_without_tls = isinstance(error, Closed) and not client.speaks_tls
        if closed_without_tls and speaks_tls(address, client.port, deadline.remaining()):
            return UnreachableReason(reason, tls_at=address)
        is_not_http = isinstance(error, Closed) or isinstance(error.cause, BadStatusLine)
        if is_not_http and client.could_speak_grpc(address, deadline.remaining()):
            return UnreachableReason(f"{address} {_ONLY_GRPC}")
        closed = isinstance(error, Closed) or isinstance(error.cause, SSLEOFError)
        if closed and client.speaks_tls and not client.speaks_grpc:
            # Newer gRPC servers close a TLS connection that has not asked for HTTP/2, unread.
            reason += " (if etcd runs with --listen-client-http-urls, set raft.grpc = true)"
        return UnreachableReason(reason)

    def post(
        self,
        address: str,
        path: str,
        body: Mapping[str, object],
        seconds: float | None = None,
    ) -> JsonResponse:
        """Call etcd's API on one node, with the default timeout unless ``seconds`` is set."""
        return self._client.post(address, path, body, seconds or self._timeout)

    def fetch_peer_scheme(self, addresses: Sequence[str]) -> str:
        """Return the scheme of the members' peer URLs: ``https`` or ``http``. If no node returns
        the member list, assume that peers use the same scheme as clients."""
        for address in addresses:
            try:
                response = self.post(address, _LIST, {"linearizable": False})
                if response.ok:
                    return parse_peer_scheme(response.body)
            except NotSent, NoReply, ValueError:
                continue
        return "https" if self._client.speaks_tls else "http"

    def fetch_confirmed_members(self, voters: Sequence[str]) -> MemberList | None:
        """Ask all voters for a quorum-confirmed member list, and return the first one, or
        ``None``."""
        if not voters:
            return None
        pool = ThreadPoolExecutor(max_workers=len(voters))
        try:
            futures = [
                pool.submit(self._fetch_members, voter, self._timeout, linearizable=True)
                for voter in voters
            ]
            for future in as_completed(futures):
                if (members := future.result()) is not None:
                    return members
            return None
        finally:
            # Don't wait for a partitioned voter, which would use its whole timeout.
            pool.shutdown(wait=False, cancel_futures=True)

    def _fetch_members(self, address: str, seconds: float, linearizable: bool) -> MemberList | None:
        """Fetch one node's member list, or return ``None`` on failure. With ``linearizable``, a
        quorum must confirm the list."""
        try:
            response = self.post(address, _LIST, {"linearizable": linearizable}, seconds)
            return parse_member_list(response.body, self._peers) if response.ok else None
        except NotSent, NoReply, ValueError:
            return None


def _split_off_rejecting_nodes(
    statuses: Sequence[EtcdStatus],
) -> tuple[list[EtcdStatus], list[UnreachableReason]]:
    """Treat voters as unreachable if they reject our user while another voter accepts it. Return
    the remaining statuses, and a reason for each excluded node.

    etcd 3.5.0 to 3.5.4 does this after receiving a snapshot, until it's restarted (etcd-io/etcd
    issue 13134).
    """
    voters = [status for status in statuses if not status.report.learns]
    rejecting = [status for status in voters if status.refusal]
    if not any(status.refusal == "" for status in voters):
        return list(statuses), []
    problem = "rejected credentials that other nodes accept. Restart etcd on that node"
    unreachable = [
        UnreachableReason(f"{status.address} {problem} ({status.refusal!r})")
        for status in rejecting
    ]
    return [status for status in statuses if status not in rejecting], unreachable


def describe_unsupported_setup(
    statuses: Sequence[EtcdStatus],
    unreachable: Sequence[UnreachableReason],
    *,
    confirmed: bool,
    has_user: bool,
) -> tuple[str, ...]:
    """Return a message, with a fix, for each problem that prevents us from managing this cluster:
    rejected credentials, an old etcd version, or the wrong protocol.

    ``confirmed``: a quorum confirmed the member list.
    ``has_user``: credentials are configured.
    """
    denied = [(node.address, node.refusal) for node in statuses if node.refusal]
    if not statuses:  # from 3.5.28 on even a status needs a user
        denials = (node.denied for node in unreachable)
        denied = [(address, error) for address, error in denials if error]
    problems = list(_describe_auth_failures(denied, has_user))
    voters = [node for node in statuses if not node.report.learns]
    outdated_nodes = [
        f"{node.address} ({node.version or 'unknown version'})"
        for node in voters
        if not node.can_confirm_members
    ]
    if outdated_nodes and not confirmed:
        min_version = format_version(MIN_VERSION)
        problems.append(
            f"These nodes run an etcd version older than {min_version}: "
            f"{', '.join(outdated_nodes)}. Older versions cannot confirm the member list with a "
            f"quorum. First upgrade the cluster to {min_version} or later, one node at a time, "
            "following etcd's documentation."
        )
    if not statuses:
        problems += describe_tls_problems(unreachable)
        for error_text, explanation in _ERRORS_REQUIRING_GRPC.items():
            if any(error_text in node.why for node in unreachable):
                problems.append(f"{explanation} Set raft.grpc = true, and redeploy the stacks.")
    return tuple(problems)


def _describe_auth_failures(denied: Sequence[tuple[str, str]], has_user: bool) -> Iterator[str]:
    """Yield a message for each distinct error in ``denied``, a list of (address, error) pairs."""
    for text in dict.fromkeys(error for _, error in denied):
        addresses = ", ".join(address for address, error in denied if error == text)
        if not has_user:
            yield (
                f"etcd authentication is enabled on {addresses}, so membership changes require "
                f"credentials ({text!r}). Set raft.secret to a secret that contains the username "
                "and password of a user with the root role."
            )
        else:
            yield (
                f"{addresses} rejected the credentials in raft.secret: {text!r}. Check the "
                "secret's username and password, and grant the user the root role (etcdctl user "
                "grant-role NAME root)."
            )
