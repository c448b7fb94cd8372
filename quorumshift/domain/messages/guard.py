"""The parts that only a guard's notifications have: a three-line summary, commands that work
without a configuration file, and a link to the runbook."""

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
"""The sections of docs/guard/runbook.md."""
NO_WRITES = "The cluster is DOWN: it has lost its quorum."
_HEALTH_UNKNOWN = "Cluster health is unknown."
NO_SNAPSHOT = "the-scheduled-snapshot-has-failed"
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
_GUARD_COMMAND_NAMES = (
    "approve deploy doctor history logs pause plan recover reject replace report resume rollback "
    "status snapshot stop uninstall unlock verify watch"
)
GUARD_COMMANDS = frozenset(_GUARD_COMMAND_NAMES.split())
"""The commands that take ``--guard``, and that a message may name."""
_QUOTED_COMMAND = re.compile(r"`(quorumshift [^`]+)`")


@dataclass(frozen=True, slots=True)
class GuardSender:
    """The guard that sends a notification.

    ``cluster``: the ECS cluster.
    ``availability``: sentences about whether the nodes are serving, or empty if that's unknown.
    ``names``: each node's name, by address.
    """

    name: str
    cluster: str
    region: str
    availability: str = ""
    names: Mapping[str, str] = field(default_factory=dict)
    only_observes: bool = False

    def __str__(self) -> str:
        return self.name

    def with_health(self, evidence: Mapping[str, Any], health: str = "") -> GuardSender:
        """Return a copy whose ``availability`` summarizes a health verdict's JSON ``evidence``.

        ``health`` is optional, more detailed text that replaces the count of healthy nodes. For a
        declared server, only readiness is reported.
        """
        healthy, voters = (len(evidence.get(key) or ()) for key in ("healthy", "voters"))
        tolerance = evidence.get("tolerance")
        if not evidence:
            return self
        if evidence.get("membership") == MemberListSource.DECLARED:
            return replace(self, availability=health or f"{nodes_are(healthy)} ready.")
        if evidence.get("leader") and isinstance(tolerance, int) and tolerance >= 0:
            summary = f"{healthy} of {voters} voters healthy ({healthy - tolerance} required)."
            return replace(self, availability=f"The cluster is available. {health or summary}")
        # Only a quorum can confirm the member list, so there is one even though no leader is known.
        if evidence.get("membership") == MemberListSource.CONFIRMED and not evidence.get("leader"):
            return replace(
                self, availability="The cluster has a quorum, but its health is unknown."
            )
        return replace(
            self, availability="The cluster may be DOWN: no leader is confirmed by a quorum."
        )

    def describe_addresses(self, text: str) -> str:
        """List the address of each node that ``text`` mentions, because the other nodes' logs show
        only addresses. A node that's known only by an ARN is left out."""
        words = {*re.findall(r"[\w-]+", replace_addresses_with_names(text, self.names))}
        mentioned = sorted((name, address) for address, name in self.names.items() if name in words)
        return ", ".join(
            f"{name} at {address}" for name, address in mentioned if not address.startswith("arn:")
        )

    def add_guard_options(self, line: str) -> str:
        """Add ``--guard`` and ``--region`` to a command line, so that it needs no configuration
        file. A command that doesn't accept ``--guard`` is returned unchanged."""
        if line.split()[1] not in GUARD_COMMANDS:
            return line
        # Anything after "--" is positional, so the options must go before it.
        options, dashes, rest = line.partition(" -- ")
        region = f" --region {self.region}" if self.region else ""
        return f"{options} --guard {self.name}{region}{dashes}{rest}"

    def rewrite_commands(self, text: str) -> str:
        """Apply :meth:`add_guard_options` to every backquoted command in ``text``."""
        return _QUOTED_COMMAND.sub(lambda match: f"`{self.add_guard_options(match[1])}`", text)

    def format_paragraphs(self, text: str, command: str) -> list[list[str]]:
        """Split a notification's text into paragraphs, each a list of lines.

        The first paragraph has up to three lines: what happened, whether the cluster is available
        (unless the first line already says so), and what to do. ``command`` is suggested if the
        text's advice doesn't include a command.
        """
        text = self.rewrite_commands(replace_addresses_with_names(text, self.names))
        first, *others = text.split("\n\n")
        happened, _, advice = first.partition(" Next: ")
        quoted_command = f"`{self.add_guard_options(command)}`"
        if "`quorumshift " not in advice:
            advice = (
                f"{advice} Run {quoted_command} for details." if advice else f"{quoted_command}."
            )
        health = replace_addresses_with_names(self.availability or _HEALTH_UNKNOWN, self.names)
        sentences = re.split(r"(?<=\.) ", health)
        availability = " ".join(sentence for sentence in sentences if sentence not in happened)
        if self.only_observes:
            availability = f"{availability} {NOT_GUARDED}".lstrip()
        lines = [line for line in (happened, availability, f"Next: {advice}") if line]
        return [lines, *([paragraph] for paragraph in others)]


Sender = str | GuardSender
"""The sender of a notification: a guard, or the name of a blue/green service."""


def with_lost_quorum(sender: Sender) -> Sender:
    """Make a guard's sender report the cluster as down. A service's name is returned unchanged."""
    return replace(sender, availability=NO_WRITES) if isinstance(sender, GuardSender) else sender
