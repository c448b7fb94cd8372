"""Marks a deployment, or a build, so that the execution that started it can be found again.

CodeDeploy has no idempotency token. So the deployment's description carries a mark that is derived
from the execution: if the step is repeated, it finds the deployment and does not start a second
one. A build is found by its mark when its execution has ended.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass

from quorumshift.domain.rollout.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC

LONGEST_DESCRIPTION = 256
"""Characters that CodeDeploy accepts."""

_MARK = re.compile(r"\[quorumshift ([0-9a-f]{12}) ([^\[\]]*)\]$")
_WORD = re.compile(r"over r[0-9]+\b|\S+")
_SERVED = re.compile(r"was:(sha256:[0-9a-f]{64})")
_ONE_WAY = "one-way"
_WAITS = {BEFORE_TRAFFIC: "approval", BEFORE_HANDOVER: "handover-approval"}


@dataclass(frozen=True, slots=True)
class Mark:
    """What the mark in a deployment's description says.

    ``execution``: twelve hex digits derived from the execution's id.
    ``revision``: the number of the revision that is deployed.
    ``over``: the number of the revision that served before, if it is known.
    ``irreversible``: the old revision cannot read what the new one stores.
    ``approve``: where it waits for a person.
    ``unread``: the words that this version does not know.
    ``was``: the digest that served before, if that revision names its image by a tag.
    """

    execution: str
    revision: int
    over: int | None = None
    irreversible: bool = False
    approve: tuple[str, ...] = ()
    unread: tuple[str, ...] = ()
    was: str = ""


def mark_for(
    execution_id: str,
    task_definition: str,
    replaces: str = "",
    *,
    irreversible: bool = False,
    approve: tuple[str, ...] = (),
    was: str = "",
) -> Mark:
    """The mark of an execution that deploys ``task_definition`` where ``replaces`` serves. All
    three are ARNs."""
    digest = hashlib.sha256(execution_id.encode()).hexdigest()[:12]
    family, _, revision = task_definition.rpartition(":")
    before, _, over = replaces.rpartition(":")
    served = int(over) if before == family else None
    return Mark(digest, int(revision), served, irreversible, approve, was=was)


def build_mark(execution_id: str) -> str:
    """32 hex digits derived from an execution's id."""
    return hashlib.sha256(execution_id.encode()).hexdigest()[:32]


def describe(description: str, mark: Mark) -> str:
    """``description`` followed by the mark, shortened to what CodeDeploy accepts."""
    over = f" over r{mark.over}" if mark.over is not None else ""
    final = f" {_ONE_WAY}" if mark.irreversible else ""
    asks = "".join(f" {word}" for pause, word in _WAITS.items() if pause in mark.approve)
    was = f" was:{mark.was}" if mark.was else ""
    tail = f"[quorumshift {mark.execution} r{mark.revision}{over}{final}{asks}{was}]"
    head = description[: LONGEST_DESCRIPTION - len(tail) - 1].rstrip()
    return f"{head} {tail}".lstrip()


def read_mark(description: str | None) -> Mark | None:
    """The mark in a description, if there is one. Its words may come in any order."""
    found = _MARK.search(description) if description else None
    if found is None:
        return None
    words = _WORD.findall(found[2])
    revision, over = _number("r", words), _number("over r", words)
    if revision is None:
        return None
    was = next((one[1] for one in map(_SERVED.fullmatch, words) if one), "")
    known = (f"r{revision}", f"over r{over}", f"was:{was}", _ONE_WAY, *_WAITS.values())
    approve = tuple(pause for pause, word in _WAITS.items() if word in words)
    unread = tuple(word for word in words if word not in known)
    return Mark(found[1], revision, over, _ONE_WAY in words, approve, unread, was)


def unread_text(words: Sequence[str]) -> str:
    """Return the clause that reports a mark's unknown words, with its semicolon; or nothing."""
    if not words:
        return ""
    listed = " ".join(words)
    return f"; its mark has words that this version does not know: {listed}; update the command"


def _number(prefix: str, words: Sequence[str]) -> int | None:
    found = (re.fullmatch(f"{prefix}([0-9]+)", word) for word in words)
    return next((int(one[1]) for one in found if one), None)
