"""Turns the nodes' statuses and the active node's member list into a view of the cluster.

Only the active node lists the members and tells the term. A standby tells its seal, its log
position and whom it follows, and a sealed node only its seal.

On each poll, the guard writes to its token's cubbyhole, and considers a standby healthy only if it
applies that write within one second. A standby that reports the active node's address isn't
necessarily replicating: a restarted standby reads that address from disk, but receives no updates
until its own DNS name points to the new task.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from http import HTTPStatus

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    quorum,
)
from quorumshift.domain.text import comma_list
from quorumshift.servers.statuses import NodeStatus, UnreachableReason, tls_troubles, with_addresses
from quorumshift.servers.vault.versions import SUPPORTED, is_older, is_supported


@dataclass(frozen=True, slots=True)
class Status:
    """What one node tells without a token, in ``sys/seal-status`` and ``sys/leader``."""

    address: str
    node_id: str
    version: str
    storage: str
    seal: str
    initialized: bool
    sealed: bool
    removed: bool
    cluster: str = ""
    """Empty while it is sealed."""
    follows: str = ""
    """The active node's ``cluster_addr``; empty: it names none, or gets no entries from it."""
    active_since: str = ""
    """Empty on a standby. It changes with each election."""
    last_index: int = 0
    applied_index: int = 0


@dataclass(frozen=True, slots=True)
class Peer:
    """One entry of the Raft configuration. ``host``: an IP address or a name."""

    node_id: str
    host: str
    votes: bool


@dataclass(frozen=True, slots=True)
class Survey:
    """What was gathered in one observation."""

    statuses: tuple[Status, ...] = ()
    unreachable: tuple[UnreachableReason, ...] = ()
    active: Status | None = None
    peers: tuple[Peer, ...] = ()
    term: int = 0
    """0: not known."""
    unconfirmed: str = ""
    """Why the active node's list is not confirmed, as a sentence."""
    denied: str = ""
    """Why Vault does not let us work, as a sentence."""

    @property
    def confirmed(self) -> bool:
        """Whether a quorum has committed :attr:`peers`."""
        return bool(self.peers) and not self.unconfirmed

    def status(self, node_id: str) -> Status | None:
        """The status of this node, if it answered."""
        return next((one for one in self.statuses if one.node_id == node_id), None)

    def working(self) -> list[Status]:
        """The nodes that have a vote, and are or follow the active node."""
        found = (self.status(peer.node_id) for peer in self.peers if peer.votes)
        return [one for one in found if one and self.active and one.follows == self.active.follows]

    def older_voters(self) -> list[Status]:
        """The nodes that could be elected, and must not be."""
        found = (self.status(peer.node_id) for peer in self.peers if peer.votes)
        newest = self.active.version if self.active else ""
        return [one for one in found if one and is_older(one.version, newest)]


def own_cluster(statuses: Sequence[Status]) -> str:
    """The id of the cluster that most nodes belong to; empty: there is no such cluster."""
    (first, most), (_, second), *_ = (
        *Counter(one.cluster for one in statuses if one.cluster).most_common(),
        *[("", 0)] * 2,
    )
    return first if most > second else ""


def view_of(seen: Survey, *, managed: bool) -> RaftView:
    """Judge one observation. ``managed``: we change the members."""
    cluster = own_cluster(seen.statuses)
    foreign = {
        one.address: (
            "was initialized as a separate cluster (stop the node, and run `vault operator init` "
            "on only one task per service)"
        )
        for one in seen.statuses
        if cluster and one.cluster not in ("", cluster)
    }
    reports = {
        one.address: _report(one, seen, managed)
        for one in seen.statuses
        if one.address not in foreign
    }
    # Autopilot may give a non-voter its vote at any moment, even a dead one.
    listed = [RaftMember(one.node_id, one.host, RaftRole.VOTER) for one in seen.peers]
    located = [NodeStatus(at, cluster, report, None) for at, report in reports.items()]
    members, warnings = with_addresses(listed, located)
    if seen.confirmed:
        membership, unknown = MemberListSource.CONFIRMED, warnings
    else:
        membership = MemberListSource.LOCAL if members else MemberListSource.UNKNOWN
        unknown = (seen.unconfirmed or _why_no_list(seen), *warnings)
    limits, risks = _unsupported(seen, managed), _warnings(seen, cluster)
    return RaftView(members, membership, reports, unknown, limits, foreign, warnings=risks)


def _warnings(seen: Survey, cluster: str) -> dict[str, str]:
    """Name the nodes that run and do not count: what was seen → what to do."""
    found = {
        one.why: "the node counts as unreachable until it accepts requests again"
        for one in seen.unreachable
        if one.refused == HTTPStatus.TOO_MANY_REQUESTS or any(one.denied)
    }
    # A node may not learn of its removal. One that hides its id could be any silent member.
    all_answer = seen.confirmed and all(seen.status(peer.node_id) for peer in seen.peers)
    listed = {peer.node_id for peer in seen.peers}
    for one in seen.statuses:
        if one.removed or (all_answer and one.cluster == cluster and one.node_id not in listed):
            found[f"{one.address} was removed from the cluster but is still running"] = (
                "stop its task. The node can only rejoin with an empty disk"
            )
    return found


def _report(node: Status, seen: Survey, managed: bool) -> MemberStatus:
    active = seen.active
    return MemberStatus(
        raft_id=node.node_id,
        term=seen.term,
        leader=active.node_id if active and node.follows == active.follows else None,
        last_index=node.last_index,
        applied_index=node.applied_index,
        cluster=node.cluster,
        unhealthy_reason=_complaint(node, seen, managed),
    )


def why_unusable(node: Status) -> str:
    """Why we cannot work with this node, as the rest of a sentence; empty: we can."""
    if node.storage != "raft":
        return (
            f"uses the {node.storage[:40]!r} storage backend instead of Vault's integrated storage"
        )
    if not node.version:
        return (
            "does not report its version, so a downgrade cannot be detected. Remove "
            "redact_version from its listener, or set raft.port to a listener without that option"
        )
    if not is_supported(node.version):
        return f"runs Vault {node.version[:40]}, but quorumshift only supports {SUPPORTED}"
    if node.removed:
        return (
            "was removed from the cluster and is permanently sealed. Restart it with an empty disk"
        )
    return ""


def why_older(node: Status, active: Status) -> str:
    """Why this node must never lead, as the rest of a sentence."""
    return (
        f"runs Vault {node.version}, but the active node runs {active.version}, and Vault must "
        f"not fail over to an older version. Deploy {active.version} or later. To downgrade, you "
        "must restore a snapshot"
    )


def _complaint(node: Status, seen: Survey, managed: bool) -> str:
    if why := why_unusable(node):
        return why
    if not node.initialized:
        return "is not initialized"
    if node.sealed:
        return "is sealed"
    if any(one.node_id == node.node_id and not one.votes for one in seen.peers):
        return "is not a voter yet"
    # Nobody admits a static member, so only its health can stop a downgrade. An upgrade that an
    # election has overtaken leaves older voters too, and must go on: so a quorum stays healthy.
    older = [] if managed else seen.older_voters()
    others = [one for one in seen.working() if one not in older]
    if seen.active and node in older and len(others) >= quorum(len(seen.peers)):
        return why_older(node, seen.active)
    return ""


def _why_no_list(seen: Survey) -> str:
    nodes = seen.statuses
    if seen.denied:
        return "Vault did not return the member list."
    if len({one.cluster for one in nodes if one.cluster}) > 1 and not own_cluster(nodes):
        sides = comma_list(f"{one.address} ({one.cluster})" for one in nodes if one.cluster)
        return (
            f"The nodes are in different Vault clusters: {sides}. Stop the nodes that are not in "
            "your cluster."
        )
    if nodes and not seen.unreachable and not any(one.initialized for one in nodes):
        return "Vault is not initialized. Run `vault operator init` against one task."
    sealed = (f"{one.address} is sealed" for one in nodes if one.initialized and one.sealed)
    why = "; ".join((*sealed, *(one.why for one in seen.unreachable)))
    if any(one.refused or any(one.denied) for one in seen.unreachable):
        return f"None of the Vault nodes that accepted the request is active ({why})."
    return f"Vault has no active node ({why or 'an election may be in progress'})."


def _unsupported(seen: Survey, managed: bool) -> tuple[str, ...]:
    """What is wrong with the cluster as a whole. One standby's trouble is a complaint, so that it
    can be replaced."""
    found = [seen.denied] if seen.denied else []
    if active := seen.active:
        if why := why_unusable(active):
            found.append(f"{active.address} {why}.")
        if managed and active.seal == "shamir":
            found.append(
                "Vault uses a Shamir seal, so new tasks cannot unseal automatically. Migrate to "
                "auto-unseal with AWS KMS, or use static membership and unseal each node manually."
            )
        return tuple(found)
    nodes = [one for one in seen.statuses if not one.removed]
    found += [f"{one.address} {why_unusable(one)}." for one in nodes if one.storage != "raft"][:1]
    sealed = [one.address for one in nodes if one.initialized and one.sealed]
    if len(sealed) > sum(not one.sealed for one in nodes):
        found.append(
            f"Vault is sealed on {comma_list(sealed)}. Unseal it. If you use auto-unseal, check "
            "Vault's log to see why the key could not be used."
        )
    if not seen.statuses:
        found += [one.denied[1] for one in seen.unreachable if any(one.denied)][:1]
    return (*found, *tls_troubles(seen.unreachable))
