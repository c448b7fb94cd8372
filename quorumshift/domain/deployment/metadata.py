"""Records in AWS's free-text fields who started a deployment, who stopped it, and how scaling was
configured before it.

CodeDeploy has no idempotency token. So a deployment's description carries a *mark* derived from the
execution: a repeated step finds the deployment, and starts no second one. A build is found by its
mark after its execution has ended.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC
from quorumshift.domain.deployment.progress import alarm_id
from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as

LONGEST_DESCRIPTION = 256
"""The longest description that CodeDeploy accepts."""

_MARK = re.compile(r"\[quorumshift ([0-9a-f]{12}) ([^\[\]]*)\]$")
_WORD = re.compile(r"over r[0-9]+\b|\S+")
_SERVED = re.compile(r"was:(sha256:[0-9a-f]{64})")
_IGNORES = "ignores:"
_NO_ALARM_ID = "none"
"""Matches no alarm. If the engine's alarms are off and the mark lists no ID, every release reads
that as ``ignoreAlarms``. So a deployment whose alarms only our poll watches must list one."""
_ONE_WAY = "one-way"
_DEGRADED = "relaxed"
"""With a longer word, the longest mark wouldn't fit into a description."""
_WAITS = {BEFORE_TRAFFIC: "approval", BEFORE_HANDOVER: "handover-approval"}


@dataclass(frozen=True, slots=True)
class DeploymentMetadata(KeepsUnknownKeys):
    """The mark in a deployment's description.

    ``execution``: twelve hex digits derived from the execution's id.
    ``revision``: the number of the revision that is deployed.
    ``previous_revision``: the number of the revision that served before, if it is known.
    ``irreversible``: the old revision cannot read what the new one stores.
    ``approve``: where it waits for an approval.
    ``unread``: the words that this version does not know.
    ``previous_digest``: the digest that served before, if that revision names its image by a tag.
    ``ignored_alarm_ids``: the ``alarm_id`` of each alarm that doesn't roll the deployment back.
    ``allows_degraded``: the old nodes need only a quorum.
    """

    execution: str
    revision: int
    previous_revision: int | None = field(default=None, metadata=stored_as("over"))
    irreversible: bool = False
    approve: tuple[str, ...] = ()
    unread: tuple[str, ...] = ()
    previous_digest: str = field(default="", metadata=stored_as("was"))
    ignored_alarm_ids: tuple[str, ...] = ()
    allows_degraded: bool = False

    @property
    def may_be_unsafe_to_roll_back(self) -> bool:
        """Whether the old tasks may become unable to take the votes back. The engine would roll
        back for an alarm anyway, so only ``PollDeployment`` may act on alarms."""
        return self.irreversible or self.allows_degraded


def build_metadata(
    execution_id: str,
    task_definition: str,
    replaces: str = "",
    *,
    irreversible: bool = False,
    approve: tuple[str, ...] = (),
    previous_digest: str = "",
    ignored_alarms: Iterable[str] = (),
    ignores_all_alarms: bool = False,
    allows_degraded: bool = False,
) -> DeploymentMetadata:
    """Build the mark of an execution that replaces the revision ``replaces`` with
    ``task_definition``. All three are ARNs."""
    digest = hash_execution_id(execution_id)[:12]
    family, _, revision = task_definition.rpartition(":")
    before, _, over = replaces.rpartition(":")
    served = int(over) if before == family else None
    ids = tuple(map(alarm_id, ignored_alarms))
    if ignores_all_alarms:
        ids = ()
    elif allows_degraded and not ids:
        ids = (_NO_ALARM_ID,)
    return DeploymentMetadata(
        digest,
        int(revision),
        served,
        irreversible,
        approve,
        previous_digest=previous_digest,
        ignored_alarm_ids=ids,
        allows_degraded=allows_degraded,
    )


def hash_execution_id(execution_id: str) -> str:
    """Derive 32 hex digits from an execution's id."""
    import hashlib  # only here: it loads OpenSSL, which is slow

    return hashlib.sha256(execution_id.encode()).hexdigest()[:32]


def describe(description: str, mark: DeploymentMetadata) -> str:
    """Append the mark to ``description``, shortened to what CodeDeploy accepts."""
    over = f" over r{mark.previous_revision}" if mark.previous_revision is not None else ""
    final = f" {_ONE_WAY}" if mark.irreversible else ""
    asks = "".join(f" {word}" for pause, word in _WAITS.items() if pause in mark.approve)
    was = f" was:{mark.previous_digest}" if mark.previous_digest else ""
    ignores = f" {_IGNORES}{','.join(mark.ignored_alarm_ids)}" if mark.ignored_alarm_ids else ""
    degraded = f" {_DEGRADED}" if mark.allows_degraded else ""
    options = f"{final}{asks}{was}{ignores}{degraded}"
    tail = f"[quorumshift {mark.execution} r{mark.revision}{over}{options}]"
    head = description[: max(0, LONGEST_DESCRIPTION - len(tail) - 1)].rstrip()
    return f"{head} {tail}".lstrip()


def parse_metadata(description: str | None) -> DeploymentMetadata | None:
    """Parse the mark in a description, if there is one. Its words may come in any order."""
    found = _MARK.search(description) if description else None
    if found is None:
        return None
    words = _WORD.findall(found[2])
    revision, over = _number("r", words), _number("over r", words)
    if revision is None:
        return None
    was = next((one[1] for one in map(_SERVED.fullmatch, words) if one), "")
    ignores = next((word for word in words if word.startswith(_IGNORES)), "")
    ids = tuple(ignores.removeprefix(_IGNORES).split(",")) if ignores else ()
    flags = (_ONE_WAY, _DEGRADED, *_WAITS.values())
    known = (f"r{revision}", f"over r{over}", f"was:{was}", ignores, *flags)
    approve = tuple(pause for pause, word in _WAITS.items() if word in words)
    unread = tuple(word for word in words if word not in known)
    return DeploymentMetadata(
        found[1], revision, over, _ONE_WAY in words, approve, unread, was, ids, _DEGRADED in words
    )


def unread_text(words: Sequence[str]) -> str:
    """Return the clause that reports a mark's unknown words, with its semicolon; or nothing."""
    if not words:
        return ""
    listed = " ".join(words)
    return (
        f". The deployment has options that this version does not recognize ({listed}); upgrade "
        "the quorumshift CLI"
    )


def _number(prefix: str, words: Sequence[str]) -> int | None:
    found = (re.fullmatch(f"{prefix}([0-9]+)", word) for word in words)
    return next((int(one[1]) for one in found if one), None)
