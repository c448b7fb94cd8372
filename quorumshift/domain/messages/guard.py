"""What only a guard's messages have: three lines that answer first, commands that can be pasted
anywhere, and a section of the runbook."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.messages.headlines import Event
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.text import nodes_are

WAITS = "a-deployment-is-waiting"
ROLLED_BACK, NODE_DOWN = "a-version-was-rolled-back", "a-node-is-down"
QUORUM_LOST, HOTFIX = "the-quorum-is-lost", "a-hotfix-must-go-out-now"
BROKEN = "the-guard-is-broken"
"""The sections of docs/runbook.md."""
NO_WRITES = "The cluster is DOWN: it has lost its quorum."
_NOT_KNOWN = "Cluster health is unknown."
NO_SNAPSHOT = "the-daily-snapshot-has-failed"
RUNBOOK_SECTIONS = {
    Event.OUTAGE: QUORUM_LOST,
    Event.UNHEALTHY: NODE_DOWN,
    Event.FAILED_LATE: NODE_DOWN,
    Event.NOT_GUARDED: BROKEN,
    Event.FAILED: BROKEN,
    Event.HELD: ROLLED_BACK,
    Event.ROLLING_BACK: ROLLED_BACK,
    Event.ROLLED_BACK: ROLLED_BACK,
    Event.APPROVAL: WAITS,
    Event.WAITS: WAITS,
    Event.DELAYED: WAITS,
    Event.UNLOCKED: HOTFIX,
    Event.NO_SNAPSHOT: NO_SNAPSHOT,
}
_OPERATING = (
    "approve deploy doctor history pause plan recover reject replace report resume rollback status "
    "stop uninstall unlock verify watch"
)
OPERATING = frozenset(_OPERATING.split())
"""The commands that take ``--guard``, and that a message may name."""
_QUOTED = re.compile(r"`(quorumshift [^`]+)`")


@dataclass(frozen=True, slots=True)
class GuardSender:
    """The guard that sends a message. ``cluster``: the ECS cluster. ``serves``: whether its nodes
    do, as sentences; empty: not known. ``names``: address → name of each node."""

    name: str
    cluster: str
    region: str
    serves: str = ""
    names: Mapping[str, str] = field(default_factory=dict)
    only_observes: bool = False

    def __str__(self) -> str:
        return self.name

    def seeing(self, evidence: Mapping[str, Any], health: str = "") -> GuardSender:
        """Return it with what a verdict's evidence says. ``health``: the same in more detail."""
        healthy, voters = (len(evidence.get(key) or ()) for key in ("healthy", "voters"))
        spare = evidence.get("tolerance")
        if not evidence:
            return self
        if evidence.get("membership") == MemberListSource.DECLARED:
            return replace(self, serves=health or f"{nodes_are(healthy)} ready.")
        if evidence.get("leader") and isinstance(spare, int) and spare >= 0:
            counted = f"{healthy} of {voters} voters healthy ({healthy - spare} required)."
            return replace(self, serves=f"The cluster is available. {health or counted}")
        if evidence.get("membership") == MemberListSource.CONFIRMED and not evidence.get("leader"):
            return replace(self, serves="The cluster has a quorum, but its health is unknown.")
        return replace(self, serves="The cluster may be DOWN: no leader is confirmed by a quorum.")

    def addresses(self, text: str) -> str:
        """Say where the nodes are that a text names. Their peers' logs know only that."""
        words = {*re.findall(r"[\w-]+", replace_addresses_with_names(text, self.names))}
        meant = sorted((name, at) for at, name in self.names.items() if name in words)
        return ", ".join(f"{name} at {at}" for name, at in meant if not at.startswith("arn:"))

    def pasteable(self, line: str) -> str:
        """Return a command that needs no file. One that is about the file stays as it is."""
        if line.split()[1] not in OPERATING:
            return line
        options, dashes, rest = line.partition(" -- ")
        region = self.region and f" --region {self.region}"
        return f"{options} --guard {self.name}{region}{dashes}{rest}"

    def addressing(self, text: str) -> str:
        """Return the text with each command in it :meth:`pasteable`."""
        return _QUOTED.sub(lambda found: f"`{self.pasteable(found[1])}`", text)

    def opening(self, text: str, command: str) -> list[list[str]]:
        """Return the paragraphs of a text. The first has three lines: what happened, whether the
        cluster serves, and what to do. ``command``: what to type if the text does not say."""
        first, *others = self.addressing(replace_addresses_with_names(text, self.names)).split(
            "\n\n"
        )
        happened, _, advice = first.partition(" Next: ")
        typed = f"`{self.pasteable(command)}`"
        if "`quorumshift " not in advice:
            advice = f"{advice} Run {typed} for details." if advice else f"{typed}."
        sentences = re.split(
            r"(?<=\.) ", replace_addresses_with_names(self.serves or _NOT_KNOWN, self.names)
        )
        serves = " ".join(one for one in sentences if one not in happened)
        if self.only_observes:
            serves = f"{serves} {NOT_GUARDED}".lstrip()
        lines = [line for line in (happened, serves, f"Next: {advice}") if line]
        return [lines, *([one] for one in others)]


Sender = str | GuardSender
"""With blue/green, the name of the service."""


def without_quorum(sender: Sender) -> Sender:
    """Return the sender of a message about a lost quorum."""
    return replace(sender, serves=NO_WRITES) if isinstance(sender, GuardSender) else sender
