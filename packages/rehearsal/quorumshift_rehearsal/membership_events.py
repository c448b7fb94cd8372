"""Publishes the cluster's membership, quorum and leader changes as events for the live views."""

import threading

from awsstage.core.world import World
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift_rehearsal.observer import Observer, ObserverSnapshot
from quorumshift_rehearsal.reporting import ReporterFailed

POLL_SECONDS = 0.2


def report_membership(world: World, observer: Observer) -> None:
    """Start a thread that publishes the changes between the observer's snapshots, until the
    rehearsal stops."""

    def run() -> None:
        before: ObserverSnapshot | None = None
        while not world.stopping.wait(POLL_SECONDS):
            try:
                now = observer.snapshot()
            except ReporterFailed:
                return  # the failure is reported when the rehearsal asks for the result
            for text in describe_cluster_changes(before, now):
                world.events.say("raft", text)
            before = now

    threading.Thread(target=run, name="membership", daemon=True).start()


def describe_cluster_changes(before: ObserverSnapshot | None, now: ObserverSnapshot) -> list[str]:
    """Return a message for each role change, for a lost or restored quorum, and for a new
    leader."""
    old_roles = {member.address: member.standing for member in before.members} if before else {}
    new_roles = {member.address: member.standing for member in now.members}
    messages = []
    for address in sorted(old_roles.keys() | new_roles.keys()):
        old_role = old_roles.get(address, RaftRole.NON_MEMBER)
        new_role = new_roles.get(address, RaftRole.NON_MEMBER)
        if old_role is not new_role:
            messages.append(f"{address}: {old_role.value} → {new_role.value}")
    if messages:
        count = sum(role is RaftRole.VOTER for role in new_roles.values())
        messages[-1] += f" ({count} voters)"
    if before and before.has_quorum and not now.has_quorum:
        messages.append(f"quorum lost: {_describe_responding_voters(now)}")
    elif before and now.has_quorum and not before.has_quorum and now.quorum_lost_seconds:
        messages.append(f"quorum restored: {_describe_responding_voters(now)}")
    if now.leader and (before is None or now.leader != before.leader):
        messages.append(f"{now.leader} is the leader (term {now.term})")
    return messages


def _describe_responding_voters(snapshot: ObserverSnapshot) -> str:
    voters = [member for member in snapshot.members if member.standing is RaftRole.VOTER]
    responding = sum(member.answering for member in voters)
    return f"{responding} of {len(voters)} voters responding ({quorum(len(voters))} required)"
