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
"""

from __future__ import annotations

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
from quorumshift.domain.cluster.observation import MemberListSource, RaftMember, RaftView
from quorumshift.servers.etcd.client import EtcdClient, lacks_token, refuses_us
from quorumshift.servers.etcd.view import (
    OLDEST,
    EtcdStatus,
    Peers,
    peer_scheme,
    read_members,
    read_status,
)
from quorumshift.servers.statuses import (
    UnreachableReason,
    reports,
    self_bootstrapped,
    several_clusters,
    tls_troubles,
    unconfirmed,
    view_if_unqueryable,
    with_addresses,
)

_JOIN_HINT = " by fixing --initial-cluster-state"
_STATUS = "/v3/maintenance/status"
_LIST = "/v3/cluster/member/list"
_ONLY_GRPC = "only accepts gRPC"
_UNKNOWN_HOST = "HTTP 421"
_NEED_GRPC = {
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
        asked = tuple(dict.fromkeys(addresses))
        if (view := view_if_unqueryable(asked, self._client.refresh)) is not None:
            return view
        with self._client.for_one_observation() as reader:
            nodes = copy.copy(self)
            nodes._client = reader
            return nodes._observe(asked)

    def _observe(self, asked: Sequence[str]) -> RaftView:
        with ThreadPoolExecutor(max_workers=len(asked)) as pool:
            answers = list(pool.map(self.ask, asked))
            answers = list(pool.map(self._ask_again, asked, answers))
        statuses = [answer for answer in answers if isinstance(answer, EtcdStatus)]
        unreachable = [answer for answer in answers if isinstance(answer, UnreachableReason)]
        apart = self_bootstrapped(statuses, _JOIN_HINT)
        statuses = [one for one in statuses if one.address not in apart]
        if len({one.cluster for one in statuses}) > 1:
            warning = several_clusters(statuses, _JOIN_HINT)
            return RaftView((), MemberListSource.UNKNOWN, reports(statuses), (warning,))
        statuses, refusing = _without_refusing(statuses)
        unreachable += refusing
        confirmed = self._confirmed([one.address for one in statuses if one.confirms])
        if confirmed is not None:
            statuses = [self._with_role_tested(one) for one in statuses]
        limits = unsupported(
            statuses, unreachable, confirmed=confirmed is not None, has_user=self._client.has_user
        )
        if confirmed is None:
            return replace(
                unconfirmed(statuses, [one.why for one in unreachable], limits), other_cluster=apart
            )
        members, warnings = with_addresses(confirmed, statuses)
        return RaftView(
            members, MemberListSource.CONFIRMED, reports(statuses), warnings, limits, apart
        )

    def _with_role_tested(self, status: EtcdStatus) -> EtcdStatus:
        """Test at the leader whether our user may change members, and not only read."""
        if status.refusal != "" or status.report.leader != status.report.raft_id:
            return status
        return replace(
            status, refusal=self._client.refusal_of_changes(status.address, self._timeout)
        )

    def _ask_again(
        self, address: str, status: EtcdStatus | UnreachableReason
    ) -> EtcdStatus | UnreachableReason:
        """Query a learner again if it was queried before any voter had signed us in."""
        early = isinstance(status, UnreachableReason) and lacks_token(status.why)
        return self.ask(address) if early else status

    def ask(self, address: str) -> EtcdStatus | UnreachableReason:
        """Return the node's own status, or why it counts as unreachable."""
        deadline = Deadline(self._timeout)
        try:
            status = self.post(address, _STATUS, {})
            if not status.ok:
                denied = (address, status.message) if refuses_us(status.message) else ("", "")
                return UnreachableReason(f"{address} returned {status}", denied=denied)
            learner = bool(status.body.get("isLearner"))
            members = None if learner else self._members(address, deadline.remaining(), False)
            refusal = "" if learner else self._client.refusal(address, deadline.remaining())
            return read_status(address, status.body, members, refusal=refusal)
        except Untrusted as error:
            return UnreachableReason(f"{address}: {error}", untrusted=address)
        except (NotSent, TimedOut, ValueError) as error:
            return UnreachableReason(f"{address}: {error}")
        except NoReply as error:
            return self._other_protocol(address, error, deadline)

    def _other_protocol(
        self, address: str, error: NoReply, deadline: Deadline
    ) -> UnreachableReason:
        """Find out whether a node that gave no usable answer wants TLS, or gRPC."""
        client, why = self._client, f"{address}: {error}"
        closed_plain = isinstance(error, Closed) and not client.speaks_tls
        if closed_plain and speaks_tls(address, client.port, deadline.remaining()):
            return UnreachableReason(why, tls_at=address)
        no_http = isinstance(error, Closed) or isinstance(error.cause, BadStatusLine)
        if no_http and client.could_speak_grpc(address, deadline.remaining()):
            return UnreachableReason(f"{address} {_ONLY_GRPC}")
        closed = isinstance(error, Closed) or isinstance(error.cause, SSLEOFError)
        if closed and client.speaks_tls and not client.speaks_grpc:
            # Newer gRPC servers close a TLS connection that has not asked for HTTP/2, unread.
            why += " (if etcd runs with --listen-client-http-urls, set raft.grpc = true)"
        return UnreachableReason(why)

    def post(
        self,
        address: str,
        path: str,
        body: Mapping[str, object],
        seconds: float | None = None,
    ) -> JsonResponse:
        """One call; see :meth:`EtcdClient.post`."""
        return self._client.post(address, path, body, seconds or self._timeout)

    def peer_scheme(self, addresses: Sequence[str]) -> str:
        """``https`` if the members speak TLS with each other, ``http`` if not. If no node returns
        the member list, they are assumed to do as with clients."""
        for address in addresses:
            try:
                listed = self.post(address, _LIST, {"linearizable": False})
                if listed.ok:
                    return peer_scheme(listed.body)
            except (NotSent, NoReply, ValueError):
                continue
        return "https" if self._client.speaks_tls else "http"

    def _confirmed(self, voters: Sequence[str]) -> tuple[RaftMember, ...] | None:
        """The member list as a quorum knows it, from the first voter that gets it in time."""
        if not voters:
            return None
        pool = ThreadPoolExecutor(max_workers=len(voters))
        try:
            asked = [pool.submit(self._members, one, self._timeout, True) for one in voters]
            for answer in as_completed(asked):
                if (members := answer.result()) is not None:
                    return members
            return None
        finally:
            # A voter that is cut off from the others needs its whole timeout. We do not wait for
            # it.
            pool.shutdown(wait=False, cancel_futures=True)

    def _members(
        self, address: str, seconds: float, linearizable: bool
    ) -> tuple[RaftMember, ...] | None:
        try:
            response = self.post(address, _LIST, {"linearizable": linearizable}, seconds)
            return read_members(response.body, self._peers) if response.ok else None
        except (NotSent, NoReply, ValueError):
            return None


def _without_refusing(
    statuses: Sequence[EtcdStatus],
) -> tuple[list[EtcdStatus], list[UnreachableReason]]:
    """Leave out the nodes that refuse our user though others accept it. etcd 3.5.0 to 3.5.4 does so
    after it has got a snapshot, until it is started again (etcd-io/etcd issue 13134)."""
    voters = [one for one in statuses if not one.report.learns]
    refuse = [one for one in voters if one.refusal]
    if not any(one.refusal == "" for one in voters):
        return list(statuses), []
    why = "rejected credentials that other nodes accept. Restart etcd on that node"
    refusing = [UnreachableReason(f"{one.address} {why} ({one.refusal!r})") for one in refuse]
    return [one for one in statuses if one not in refuse], refusing


def unsupported(
    statuses: Sequence[EtcdStatus],
    unreachable: Sequence[UnreachableReason],
    *,
    confirmed: bool,
    has_user: bool,
) -> tuple[str, ...]:
    """Return a sentence, with its remedy, for each trait of this cluster that is unsupported.

    ``confirmed``: a quorum has confirmed the member list. ``has_user``: there is one to sign in.
    """
    denied = [(one.address, one.refusal) for one in statuses if one.refusal]
    if not statuses:  # from 3.5.28 on even a status needs a user
        denied = [one.denied for one in unreachable if one.denied[1]]
    found = list(_refusals(denied, has_user))
    voters = [one for one in statuses if not one.report.learns]
    old = [
        f"{one.address} ({one.version or 'unknown version'})" for one in voters if not one.confirms
    ]
    if old and not confirmed:
        least = ".".join(map(str, OLDEST))
        found.append(
            f"These nodes run an etcd version older than {least}: {', '.join(old)}. Older "
            "versions cannot confirm the member list with a quorum. First upgrade the cluster to "
            f"{least} or later, one node at a time, following etcd's documentation."
        )
    if not statuses:
        found += tls_troubles(unreachable)
        for sign, why in _NEED_GRPC.items():
            if any(sign in one.why for one in unreachable):
                found.append(f"{why} Set raft.grpc = true, and redeploy the stacks.")
    return tuple(found)


def _refusals(denied: Sequence[tuple[str, str]], has_user: bool) -> Iterator[str]:
    """Yield a sentence for each refusal of our user. ``denied``: address and error text."""
    for text in dict.fromkeys(error for _, error in denied):
        who = ", ".join(address for address, error in denied if error == text)
        if not has_user:
            yield (
                f"etcd authentication is enabled on {who}, so membership changes require "
                f"credentials ({text!r}). Set raft.secret to a secret that contains the username "
                "and password of a user with the root role."
            )
        else:
            yield (
                f"{who} rejected the credentials in raft.secret: {text!r}. Check the secret's "
                "username and password, and grant the user the root role (etcdctl user grant-role "
                "NAME root)."
            )
