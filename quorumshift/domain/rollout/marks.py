"""Marks a deployment, or a build, so that the execution that started it can be found again.

CodeDeploy has no idempotency token. So the deployment's description carries a mark that is derived
from the execution: if the step is repeated, it finds the deployment and does not start a second
one. A build is found by its mark when its execution has ended.
"""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass

from quorumshift.domain.rollout.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC

LONGEST_DESCRIPTION = 256
"""Characters that CodeDeploy accepts."""

_MARK = re.compile(
    r"\[quorumshift ([0-9a-f]{12}) r([0-9]+)(?: over r([0-9]+))?( one-way)?"
    r"( approval)?( handover-approval)?\]$"
)
_WAITS = {BEFORE_TRAFFIC: " approval", BEFORE_HANDOVER: " handover-approval"}


@dataclass(frozen=True, slots=True)
class Mark:
    """What the mark in a deployment's description says.

    ``execution``: twelve hex digits derived from the execution's id.
    ``revision``: the number of the revision that is deployed.
    ``over``: the number of the revision that served before, if it is known.
    ``irreversible``: the old revision cannot read what the new one stores.
    ``approve``: where it waits for a person.
    """

    execution: str
    revision: int
    over: int | None = None
    irreversible: bool = False
    approve: tuple[str, ...] = ()


def mark_for(
    execution_id: str,
    task_definition: str,
    replaces: str = "",
    *,
    irreversible: bool = False,
    approve: tuple[str, ...] = (),
) -> Mark:
    """The mark of an execution that deploys ``task_definition`` where ``replaces`` serves. All
    three are ARNs."""
    digest = hashlib.sha256(execution_id.encode()).hexdigest()[:12]
    family, _, revision = task_definition.rpartition(":")
    before, _, over = replaces.rpartition(":")
    served = int(over) if before == family else None
    return Mark(digest, int(revision), served, irreversible, approve)


def build_mark(execution_id: str) -> str:
    """32 hex digits derived from an execution's id."""
    return hashlib.sha256(execution_id.encode()).hexdigest()[:32]


def describe(description: str, mark: Mark) -> str:
    """``description`` followed by the mark, shortened to what CodeDeploy accepts."""
    over = f" over r{mark.over}" if mark.over is not None else ""
    final = " one-way" if mark.irreversible else ""
    asks = "".join(word for pause, word in _WAITS.items() if pause in mark.approve)
    tail = f"[quorumshift {mark.execution} r{mark.revision}{over}{final}{asks}]"
    head = description[: LONGEST_DESCRIPTION - len(tail) - 1].rstrip()
    return f"{head} {tail}".lstrip()


def read_mark(description: str | None) -> Mark | None:
    """The mark in a description, if there is one."""
    found = _MARK.search(description) if description else None
    if found is None:
        return None
    over = int(found[3]) if found[3] else None
    approve = tuple(pause for pause, word in _WAITS.items() if word in found.groups())
    return Mark(found[1], int(found[2]), over, bool(found[4]), approve)
