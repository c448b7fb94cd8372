"""Says what changes in the Raft cluster, as an outsider sees it, for whoever watches."""

from __future__ import annotations

import threading

from awsstage.core.world import World
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift_rehearsal.observer import Observer, ObserverSnapshot
from quorumshift_rehearsal.reporting import ReporterFailed

EVERY_SECONDS = 0.2


def report_membership(world: World, observer: Observer) -> None:
    """Compare one observation with the next in a thread, until the rehearsal stops."""

    def run() -> None:
        before: ObserverSnapshot | None = None
        while not world.stopping.wait(EVERY_SECONDS):
            try:
                now = observer.snapshot()
            except ReporterFailed:
                return  # it was finished, or whoever asks it for the result will say why not
            for text in changes(before, now):
                world.events.say("raft", text)
            before = now

    threading.Thread(target=run, name="membership", daemon=True).start()


def changes(before: ObserverSnapshot | None, now: ObserverSnapshot) -> list[str]:
    """One sentence for each node whose role changed, for a quorum lost or found again, and
    for a new leader."""
    old = {member.address: member.standing for member in before.members} if before else {}
    new = {member.address: member.standing for member in now.members}
    texts = []
    for address in sorted(old.keys() | new.keys()):
        was = old.get(address, RaftRole.NON_MEMBER)
        is_now = new.get(address, RaftRole.NON_MEMBER)
        if was is not is_now:
            texts.append(f"{address}: {was.value} → {is_now.value}")
    if texts:
        count = sum(standing is RaftRole.VOTER for standing in new.values())
        texts[-1] += f" ({count} voters)"
    if before and before.has_quorum and not now.has_quorum:
        texts.append(f"quorum lost: {_voters_answering(now)}")
    elif before and now.has_quorum and not before.has_quorum and now.quorum_lost_seconds:
        texts.append(f"quorum restored: {_voters_answering(now)}")
    if now.leader and (before is None or now.leader != before.leader):
        texts.append(f"{now.leader} is the leader (term {now.term})")
    return texts


def _voters_answering(now: ObserverSnapshot) -> str:
    voters = [member for member in now.members if member.standing is RaftRole.VOTER]
    stand = sum(member.answering for member in voters)
    return f"{stand} of {len(voters)} voters responding ({quorum(len(voters))} required)"
