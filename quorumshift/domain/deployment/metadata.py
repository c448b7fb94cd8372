"""Stores quorumshift's metadata at the end of a deployment's free-text description.

For example, ``[quorumshift 0123456789ab r8 over r7 one-way]`` has a hash of the execution's ID, the
new revision, the previous revision, and an option.

CodeDeploy has no idempotency token, so a retried step uses the hash to find its deployment instead
of starting a second one. The hash also identifies a build after its execution has ended.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC
from quorumshift.domain.deployment.progress import alarm_id
from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as

MAX_CODEDEPLOY_DESCRIPTION_LENGTH = 256

_METADATA = re.compile(r"\[quorumshift ([0-9a-f]{12}) ([^\[\]]*)\]$")
_WORD = re.compile(r"over r[0-9]+\b|\S+")
_PREVIOUS_DIGEST = re.compile(r"was:(sha256:[0-9a-f]{64})")
_IGNORES = "ignores:"
_NO_ALARM_ID = "none"
"""A placeholder that matches no alarm. If the engine's alarms are off and the metadata lists no ID,
every release reads that as ``ignoreAlarms``. So a deployment whose alarms only our poll watches
must list at least one ID."""
_ONE_WAY = "one-way"
_DEGRADED = "relaxed"
"""Stands for ``allowDegraded``. With a longer word, the metadata might not fit in a description."""
_EMPTY = "empty"
"""Always fits in a description, because such a deployment lists no alarm IDs."""
_URGENT = "urgent"
"""``_DEGRADED`` and ``_ROLLBACK`` imply it, so a description never has it beside them."""
_LOSS = "loss"
_ROLLBACK = "back"
"""It makes no difference beside ``_LOSS``, and there's no room for both."""
_APPROVAL_WORDS = {BEFORE_TRAFFIC: "approval", BEFORE_HANDOVER: "handover-approval"}


@dataclass(frozen=True, slots=True)
class DeploymentMetadata(KeepsUnknownKeys):
    """The metadata in a deployment's description.

    ``execution``: twelve hex digits derived from the execution's id.
    ``revision``: the number of the revision that is deployed.
    ``previous_revision``: the number of the revision that served before, if it is known.
    ``irreversible``: the old revision cannot read what the new one stores.
    ``approve``: the names of the points at which the deployment waits for an approval.
    ``unread``: the options that this release doesn't recognize.
    ``previous_digest``: the digest that served before, if that revision names its image by a tag.
    ``ignored_alarm_ids``: the ``alarm_id`` of each alarm that doesn't roll the deployment back.
    ``allows_degraded``: the old nodes need only a quorum.
    ``starts_empty``: no task had any Raft data, so there is no handover.
    ``is_urgent``: a rollback or a fix during an outage, which a test restore that can't run doesn't
    block.
    ``is_rollback``: it returns to an earlier revision, without ``accepts_data_loss``.
    ``accepts_data_loss``: the new nodes need not have the same data as the old ones.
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
    starts_empty: bool = False
    is_urgent: bool = False
    is_rollback: bool = False
    accepts_data_loss: bool = False

    @property
    def may_be_unsafe_to_roll_back(self) -> bool:
        """Whether the old tasks may become unable to take the votes back. The engine would roll
        back for an alarm anyway, so only ``PollDeployment`` may act on alarms."""
        return self.irreversible or self.allows_degraded

    def leave_alarms_to_poll(self) -> DeploymentMetadata:
        """Return the metadata for a deployment whose alarms only ``PollDeployment`` watches."""
        return replace(self, ignored_alarm_ids=self.ignored_alarm_ids or (_NO_ALARM_ID,))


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
    starts_empty: bool = False,
    is_urgent: bool = False,
    is_rollback: bool = False,
    accepts_data_loss: bool = False,
) -> DeploymentMetadata:
    """Build the metadata for an execution that deploys ``task_definition`` over the revision
    ``replaces``. All three are ARNs. The old revision is recorded only if it's in the same family.

    ``ignores_all_alarms`` is recorded by listing no alarm IDs (see ``_NO_ALARM_ID``), and
    ``starts_empty`` implies it.
    """
    execution_hash = hash_execution_id(execution_id)[:12]
    family, _, revision = task_definition.rpartition(":")
    old_family, _, old_number = replaces.rpartition(":")
    previous_revision = int(old_number) if old_family == family else None
    alarm_ids = tuple(map(alarm_id, ignored_alarms))
    if ignores_all_alarms or starts_empty:
        alarm_ids = ()
    elif allows_degraded and not alarm_ids:
        alarm_ids = (_NO_ALARM_ID,)
    return DeploymentMetadata(
        execution_hash,
        int(revision),
        previous_revision,
        irreversible,
        approve,
        previous_digest=previous_digest,
        ignored_alarm_ids=alarm_ids,
        allows_degraded=allows_degraded,
        starts_empty=starts_empty,
        is_urgent=is_urgent or is_rollback or allows_degraded,
        is_rollback=is_rollback and not accepts_data_loss,
        accepts_data_loss=accepts_data_loss,
    )


def hash_execution_id(execution_id: str) -> str:
    """Derive 32 hex digits from an execution's id."""
    import hashlib  # only here: it loads OpenSSL, which is slow

    return hashlib.sha256(execution_id.encode()).hexdigest()[:32]


def append_metadata(description: str, metadata: DeploymentMetadata) -> str:
    """Append the metadata to ``description``, truncating the free text to fit CodeDeploy's
    limit."""
    previous = (
        f" over r{metadata.previous_revision}" if metadata.previous_revision is not None else ""
    )
    one_way = f" {_ONE_WAY}" if metadata.irreversible else ""
    approvals = "".join(
        f" {word}" for pause, word in _APPROVAL_WORDS.items() if pause in metadata.approve
    )
    digest = f" was:{metadata.previous_digest}" if metadata.previous_digest else ""
    ignores = (
        f" {_IGNORES}{','.join(metadata.ignored_alarm_ids)}" if metadata.ignored_alarm_ids else ""
    )
    degraded = f" {_DEGRADED}" if metadata.allows_degraded else ""
    empty = f" {_EMPTY}" if metadata.starts_empty else ""
    rollback = f" {_ROLLBACK}" if metadata.is_rollback else ""
    urgent = f" {_URGENT}" if metadata.is_urgent and not (degraded or rollback) else ""
    loss = f" {_LOSS}" if metadata.accepts_data_loss else ""
    options = f"{one_way}{approvals}{digest}{ignores}{degraded}{empty}{rollback}{urgent}{loss}"
    tail = f"[quorumshift {metadata.execution} r{metadata.revision}{previous}{options}]"
    head = description[: max(0, MAX_CODEDEPLOY_DESCRIPTION_LENGTH - len(tail) - 1)].rstrip()
    return f"{head} {tail}".lstrip()


def parse_metadata(description: str | None) -> DeploymentMetadata | None:
    """Parse the metadata in a description, if there is any. Its words may come in any order."""
    match = _METADATA.search(description) if description else None
    if match is None:
        return None
    execution_hash, options = match.groups()
    words = _WORD.findall(options)
    revision = _find_number_after("r", words)
    previous = _find_number_after("over r", words)
    if revision is None:
        return None
    digest_match = next(filter(None, map(_PREVIOUS_DIGEST.fullmatch, words)), None)
    digest = digest_match[1] if digest_match else ""
    ignores = next((word for word in words if word.startswith(_IGNORES)), "")
    alarm_ids = tuple(ignores.removeprefix(_IGNORES).split(",")) if ignores else ()
    flags = (_ONE_WAY, _DEGRADED, _EMPTY, _URGENT, _ROLLBACK, _LOSS, *_APPROVAL_WORDS.values())
    recognized = (f"r{revision}", f"over r{previous}", f"was:{digest}", ignores, *flags)
    approve = tuple(pause for pause, word in _APPROVAL_WORDS.items() if word in words)
    unrecognized = tuple(word for word in words if word not in recognized)
    return DeploymentMetadata(
        execution=execution_hash,
        revision=revision,
        previous_revision=previous,
        irreversible=_ONE_WAY in words,
        approve=approve,
        unread=unrecognized,
        previous_digest=digest,
        ignored_alarm_ids=alarm_ids,
        allows_degraded=_DEGRADED in words,
        starts_empty=_EMPTY in words,
        is_urgent=not {_URGENT, _DEGRADED, _ROLLBACK}.isdisjoint(words),
        is_rollback=_ROLLBACK in words,
        accepts_data_loss=_LOSS in words,
    )


def describe_unknown_options(words: Sequence[str]) -> str:
    """Return a sentence to append to a message if the metadata has unrecognized ``words``."""
    if not words:
        return ""
    options = " ".join(words)
    return (
        f". The deployment has options that this version does not recognize ({options}); upgrade "
        "the quorumshift CLI"
    )


def _find_number_after(prefix: str, words: Sequence[str]) -> int | None:
    matches = (re.fullmatch(f"{prefix}([0-9]+)", word) for word in words)
    return next((int(match[1]) for match in matches if match), None)
