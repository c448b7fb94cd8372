"""What we record in AWS's free text: who started a deployment, who stopped it, and how scaling
was.

CodeDeploy has no idempotency token. So the deployment's description carries a mark that is
derived from the execution: if the step is repeated, it finds the deployment and does not start a
second one. A build is found by its mark when its execution has ended.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorumshift.domain.data import read_fields
from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC
from quorumshift.domain.deployment.progress import HookResult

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


# A rollout that is stopped because another one wants its place.
#
# Who stops it writes down why, beside what the hooks of that rollout found.


CONTINUE = "Continue"
"""The name of that answer among those of the hooks: whether the rollout may continue."""

ROOM_SECONDS = 3600
"""How long the other one waits for the end of this rollout. A rollback takes minutes."""


def make_room(execution: str, who: str, what: str) -> HookResult:
    """Why a rollout must not continue. ``execution``: the name of the one that takes its place.
    ``who``: who asked for that, or empty. ``what``: it deploys."""
    by = f" of {who}" if who else ""
    reason = f"the execution {execution}{by} deploys {what} instead"
    return HookResult(CONTINUE, False, reason, {"execution": execution})


# Who stopped a deployment with `quorumshift stop`, and why.
#
# Neither engine keeps that. So it is written beside the results of the deployment's hooks, or into
# the cause of an execution that has no deployment yet.


STOP = "Stop"
"""The name of the record among the results of the hooks."""
_EARLY = " before a deployment existed"
_CAUSE = re.compile(f"stopped by (?!hand \\()(.+?){_EARLY}(?:: (.*))?")


@dataclass(frozen=True, slots=True)
class StopRequest:
    """``by``: who asked. ``reason``: why; may be empty."""

    by: str
    reason: str = ""

    def text(self, when: str = "") -> str:
        """``stopped by ada: the menu is empty``."""
        return f"stopped by {self.by}{when}{self.reason and f': {self.reason}'}"

    @property
    def cause(self) -> str:
        """The cause of an execution that is stopped before it has a deployment."""
        return self.text(_EARLY)

    @property
    def record(self) -> HookResult:
        """The entry of the evidence log. It is no refusal: it must stop nothing by itself if the
        engine refuses the operator."""
        evidence = {"by": self.by, "comment": self.reason}
        return HookResult(STOP, False, self.text(), evidence, consequence=True)


def find_stop(checks: Iterable[HookResult], cause: str = "") -> StopRequest | None:
    """Return the request that these results or this cause of an execution record."""
    for check in checks:
        if check.name == STOP and check.evidence.get("by"):
            return StopRequest(str(check.evidence["by"]), str(check.evidence.get("comment") or ""))
    found = _CAUSE.fullmatch(cause)
    return StopRequest(found[1], found[2] or "") if found else None


# Remembers how automatic scaling was suspended before a rollout suspended all of it.
#
# A tag on the scalable target holds the record, so that whoever finds scaling suspended can tell
# who did it, and restore what was there before. Each deployment has a tag of its own: AWS removes a
# tag whatever its value is, and a removal may arrive when the next deployment has begun.


TAG = "quorumshift:suspended:"
"""How the key of that tag begins. The deployment follows."""
SUSPENSIONS = (
    "DynamicScalingInSuspended",
    "DynamicScalingOutSuspended",
    "ScheduledScalingSuspended",
)
"""The three parts of ``SuspendedState`` in Application Auto Scaling."""
_LETTERS = dict(zip("ios", SUSPENSIONS, strict=True))
_BEFORE = "before:"


@dataclass(frozen=True, slots=True)
class Suspension:
    """``deployment``: the one that suspended scaling. ``before``: what was suspended before
    that."""

    deployment: str
    before: frozenset[str] = frozenset()

    def key(self) -> str:
        """The key of the tag: ``quorumshift:suspended:d-ABC123``."""
        return TAG + self.deployment

    def text(self) -> str:
        """The value of the tag: ``before:is``, with a letter each for in, out and scheduled."""
        return _BEFORE + "".join(letter for letter, name in _LETTERS.items() if name in self.before)

    def after(self, now: frozenset[str]) -> frozenset[str]:
        """What stays suspended after the rollout: what was suspended before, unless somebody has
        resumed it meanwhile (``now``: what is suspended now)."""
        return self.before & now


def read_suspensions(tags: Mapping[str, str]) -> dict[str, Suspension]:
    """The records among the tags of a target, by deployment. What cannot be read is left out."""
    found = {}
    for key, text in tags.items():
        deployment, fields = key.removeprefix(TAG), read_fields(text, before="[ios]*")
        if key.startswith(TAG) and fields:
            before = frozenset(_LETTERS[letter] for letter in fields["before"])
            found[deployment] = Suspension(deployment, before)
    return found


def suspended(state: Mapping[str, object]) -> frozenset[str]:
    """The parts of a ``SuspendedState`` that are suspended. A part that is missing is not."""
    return frozenset(name for name in SUSPENSIONS if state.get(name))
