"""Records a restore in the leader's memory (``PUT /raft/hold``), and reads the record back.

The *note* is the mark of ``domain/recovery/overwrite.py``, and the pause is the fence. The note
isn't replicated, so a mark counts only during the term in which it was set. After an election, the
restore marks the new leader.
"""

import json
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.cluster.observation import MemberStatus
from quorumshift.domain.cluster.unfinished_restore import Fence, UnfinishedRestore
from quorumshift.domain.serialization import from_json, to_json

HOLD = "/raft/hold"


@dataclass(frozen=True, slots=True)
class Note:
    """What a node remembers for us. ``term`` is the leader's when it was marked."""

    snapshot: str
    began: int = 0
    term: int = 0
    fence: Fence | None = None


def build_hold(note: Note | None) -> dict[str, object]:
    """Build the body of the request that stores the note, or that deletes it."""
    text = json.dumps(to_json(note)) if note else ""
    return {"note": text, "paused": bool(note and note.fence)}


def read_hold(hold: Any, address: str, report: MemberStatus) -> UnfinishedRestore | None:
    """Return the restore that a node's ``hold`` records, if any. Raises ``ValueError``."""
    if not isinstance(hold, dict) or not hold.get("note"):
        return None
    try:
        note = from_json(Note, json.loads(str(hold["note"])))
    except ValueError:
        raise ValueError(f"`hold.note` must be the text that {HOLD} received") from None
    # A server that only echoes `paused` would keep acknowledging writes beside the new cluster.
    has_stopped = hold.get("paused") is True and report.leader is None
    if note.fence and has_stopped and report.voters == frozenset({report.raft_id}):
        fence = replace(note.fence, holder=address, holder_id=report.raft_id)
        return UnfinishedRestore(note.snapshot, fence, began=note.began)
    if (report.leader, report.term) == (report.raft_id, note.term):
        return UnfinishedRestore(note.snapshot, began=note.began)
    return None
