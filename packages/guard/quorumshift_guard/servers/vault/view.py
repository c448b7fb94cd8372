"""Turns the nodes' statuses and the active node's member list into a view of the cluster.

Only the active node lists the members and tells the term. A standby tells its seal, its log
position and whom it follows, and a sealed node only its seal.

On each poll, the guard writes to its token's cubbyhole, and considers a standby healthy only if it
applies that write within one second. A standby that reports the active node's address isn't
necessarily replicating: a restarted standby reads that address from disk, but receives no updates
until its own DNS name points to the new task.

An unreachable node's ``refused`` is the HTTP error status that it returned, or 0. Its ``denied`` is
(address, error) if it denied us access, or else two empty strings.
"""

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
from quorumshift.servers.statuses import (
    NodeStatus,
    UnreachableReason,
    describe_tls_problems,
    resolve_member_addresses,
)
from quorumshift_guard.servers.vault.versions import SUPPORTED, is_older, is_supported


@dataclass(frozen=True, slots=True)
class Status:
    """What a node reports without a token, in ``sys/seal-status`` and ``sys/leader``."""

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
    """The active node's ``cluster_addr``. Empty if this node reports none, or isn't replicating."""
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
    """The nodes' statuses and the active node's member list (``peers``), from one observation."""

    statuses: tuple[Status, ...] = ()
    unreachable: tuple[UnreachableReason, ...] = ()
    active: Status | None = None
    peers: tuple[Peer, ...] = ()
    term: int = 0
    """The Raft term, or 0 if it's unknown."""
    unconfirmed: str = ""
    """Why the active node's list is not confirmed, as a sentence."""
    denied: str = ""
    """Why Vault denied us access, as a sentence."""

    @property
    def confirmed(self) -> bool:
        """Whether a quorum has committed :attr:`peers`."""
        return bool(self.peers) and not self.unconfirmed

    def find_status(self, node_id: str) -> Status | None:
        """The status of this node, if it answered."""
        return next((node for node in self.statuses if node.node_id == node_id), None)

    def list_working_voters(self) -> list[Status]:
        """The nodes that have a vote, and are or follow the active node."""
        voters = (self.find_status(peer.node_id) for peer in self.peers if peer.votes)
        return [
            node for node in voters if node and self.active and node.follows == self.active.follows
        ]

    def list_older_voters(self) -> list[Status]:
        """Return the voters that run an older version than the active node, and so must not be
        elected."""
        voters = (self.find_status(peer.node_id) for peer in self.peers if peer.votes)
        newest = self.active.version if self.active else ""
        return [node for node in voters if node and is_older(node.version, newest)]


def find_main_cluster_id(statuses: Sequence[Status]) -> str:
    """Return the most common cluster ID, or an empty string if there's a tie or no node has one."""
    ranked = Counter(node.cluster for node in statuses if node.cluster).most_common()
    if not ranked:
        return ""
    (cluster_id, size), *others = ranked
    return cluster_id if all(size > other_size for _, other_size in others) else ""


def build_view(survey: Survey, *, managed: bool) -> RaftView:
    """Build the member list and each node's health from a survey, setting aside nodes of other
    clusters. ``managed`` means managed membership."""
    cluster = find_main_cluster_id(survey.statuses)
    foreign = {
        node.address: (
            "was initialized as a separate cluster (stop the node, and run `vault operator init` "
            "on only one task per service)"
        )
        for node in survey.statuses
        if cluster and node.cluster not in ("", cluster)
    }
    reports = {
        node.address: _build_member_status(node, survey, managed)
        for node in survey.statuses
        if node.address not in foreign
    }
    # Autopilot may give a non-voter its vote at any moment, even a dead one.
    listed = [RaftMember(peer.node_id, peer.host, RaftRole.VOTER) for peer in survey.peers]
    located = [
        NodeStatus(address, cluster, report, members=None) for address, report in reports.items()
    ]
    members, warnings = resolve_member_addresses(listed, located)
    if survey.confirmed:
        membership, unknown = MemberListSource.CONFIRMED, warnings
    else:
        membership = MemberListSource.LOCAL if members else MemberListSource.UNKNOWN
        unknown = (survey.unconfirmed or _explain_missing_member_list(survey), *warnings)
    unsupported = _list_unsupported_reasons(survey, managed)
    risks = _find_warnings(survey, cluster)
    return RaftView(
        members,
        membership,
        reports,
        unknown=unknown,
        unsupported=unsupported,
        other_cluster=foreign,
        warnings=risks,
    )


def _find_warnings(survey: Survey, cluster: str) -> dict[str, str]:
    """Warn about running nodes that reject our requests or were removed. Map each problem to
    advice."""
    warnings = {
        node.why: "the node counts as unreachable until it accepts requests again"
        for node in survey.unreachable
        if node.refused == HTTPStatus.TOO_MANY_REQUESTS or any(node.denied)
    }
    # A node may not learn of its removal. One that hides its id could be any silent member.
    all_answer = survey.confirmed and all(survey.find_status(peer.node_id) for peer in survey.peers)
    listed = {peer.node_id for peer in survey.peers}
    for node in survey.statuses:
        if node.removed or (all_answer and node.cluster == cluster and node.node_id not in listed):
            warnings[f"{node.address} was removed from the cluster but is still running"] = (
                "stop its task. The node can only rejoin with an empty disk"
            )
    return warnings


def _build_member_status(node: Status, survey: Survey, managed: bool) -> MemberStatus:
    active = survey.active
    return MemberStatus(
        raft_id=node.node_id,
        term=survey.term,
        leader=active.node_id if active and node.follows == active.follows else None,
        last_index=node.last_index,
        applied_index=node.applied_index,
        cluster=node.cluster,
        unhealthy_reason=_explain_unhealthy(node, survey, managed),
    )


def why_unusable(node: Status) -> str:
    """Return why quorumshift can't use a node, to follow its name in a sentence, or an empty
    string."""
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
    """Explain that a node is too old to take over from ``active``. The text follows the node's
    name."""
    return (
        f"runs Vault {node.version}, but the active node runs {active.version}, and Vault must "
        f"not fail over to an older version. Deploy {active.version} or later. To downgrade, you "
        "must restore a snapshot"
    )


def _explain_unhealthy(node: Status, survey: Survey, managed: bool) -> str:
    """Return why a node is unhealthy, or an empty string."""
    if why := why_unusable(node):
        return why
    if not node.initialized:
        return "is not initialized"
    if node.sealed:
        return "is sealed"
    if any(peer.node_id == node.node_id and not peer.votes for peer in survey.peers):
        return "is not a voter yet"
    # A static member has no admission check, so only reporting it as unhealthy stops a downgrade.
    # But an election during an upgrade also leaves older voters, and that upgrade must continue.
    # So older voters count as unhealthy only if the others form a quorum.
    older = [] if managed else survey.list_older_voters()
    others = [voter for voter in survey.list_working_voters() if voter not in older]
    if survey.active and node in older and len(others) >= quorum(len(survey.peers)):
        return why_older(node, survey.active)
    return ""


def _explain_missing_member_list(survey: Survey) -> str:
    nodes = survey.statuses
    if survey.denied:
        return "Vault did not return the member list."
    if len({node.cluster for node in nodes if node.cluster}) > 1 and not find_main_cluster_id(
        nodes
    ):
        sides = comma_list(f"{node.address} ({node.cluster})" for node in nodes if node.cluster)
        return (
            f"The nodes are in different Vault clusters: {sides}. Stop the nodes that are not in "
            "your cluster."
        )
    if nodes and not survey.unreachable and not any(node.initialized for node in nodes):
        return "Vault is not initialized. Run `vault operator init` against one task."
    sealed = (f"{node.address} is sealed" for node in nodes if node.initialized and node.sealed)
    why = "; ".join((*sealed, *(node.why for node in survey.unreachable)))
    if any(node.refused or any(node.denied) for node in survey.unreachable):
        return f"None of the Vault nodes that accepted the request is active ({why})."
    return f"Vault has no active node ({why or 'an election may be in progress'})."


def _list_unsupported_reasons(survey: Survey, managed: bool) -> tuple[str, ...]:
    """List the problems that affect the whole cluster. A single standby's problem only makes that
    node unhealthy, so that it can be replaced."""
    reasons = [survey.denied] if survey.denied else []
    if active := survey.active:
        if why := why_unusable(active):
            reasons.append(f"{active.address} {why}.")
        if managed and active.seal == "shamir":
            reasons.append(
                "Vault uses a Shamir seal, so new tasks cannot unseal automatically. Migrate to "
                "auto-unseal with AWS KMS, or use static membership and unseal each node manually."
            )
        return tuple(reasons)
    nodes = [node for node in survey.statuses if not node.removed]
    reasons += [
        f"{node.address} {why_unusable(node)}." for node in nodes if node.storage != "raft"
    ][:1]
    sealed = [node.address for node in nodes if node.initialized and node.sealed]
    if len(sealed) > sum(not node.sealed for node in nodes):
        reasons.append(
            f"Vault is sealed on {comma_list(sealed)}. Unseal it. If you use auto-unseal, check "
            "Vault's log to see why the key could not be used."
        )
    if not survey.statuses:
        reasons += [node.denied[1] for node in survey.unreachable if any(node.denied)][:1]
    return (*reasons, *describe_tls_problems(survey.unreachable))
