"""Declares and validates the configuration keys for a team's own Raft.

``[raft.http]`` maps an existing admin API to the calls that a handover needs;
docs/servers/your-own-raft.md explains its keys.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from quorumshift.config.checks import MOST_CHARACTERS, length_of
from quorumshift.config.keys import LEARNERS, STATIC, TRANSFER, ConfigExtension
from quorumshift.config.raft import STATIC_NEEDS
from quorumshift.domain.text import and_list
from quorumshift.servers.mapping import CHANGE, PATH, PLACEHOLDER, POINTER, pick, request_of

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import ConfigSource

PAGE = "docs/servers/your-own-raft.md"
_OF_ONE_MOMENT = ("id", "term", "leader", "last_index", "applied_index", "members", "committed")
FACTS = (*_OF_ONE_MOMENT, "cluster")
"""What a node reports."""
_OF_A_MEMBER = ("member_id", "member_address", "member_votes")
_CHANGES = ("admit", "promote", "remove", "transfer")
_TO_READ = ("status", "leader", "last_index", "applied_index", "members", *_OF_A_MEMBER)
_TO_HAND_OVER = {
    "id": "a new task that reuses a lost voter's address would be mistaken for that voter",
    "cluster": "a task that formed a separate cluster would be mistaken for a member",
    "term": "a leader change cannot be detected",
    "committed": "the member list may include changes that are never committed",
    "admit": "nodes can join at any time, and cannot be added back during a rollback",
    "promote": "new nodes either vote before they are tested or never become voters",
    "remove": "old nodes would remain voters after their tasks stop",
    "transfer": "leadership cannot be transferred to a new voter",
}
"""Key → what would go wrong without it."""
_CALL_OF = {LEARNERS: "promote", TRANSFER: "transfer"}
_FORMS = {
    "status": (PATH, 'a path, such as "/status"'),
    **dict.fromkeys(
        FACTS, (f"({PATH})?{POINTER}", 'a JSON pointer, such as "#/raft/term" or "/nodes#/list"')
    ),
    **dict.fromkeys(
        _OF_A_MEMBER, (POINTER, 'a JSON pointer within a member entry, such as "#/id"')
    ),
    **dict.fromkeys(_CHANGES, (CHANGE, 'a request, such as \'POST /promote {"id": "{id}"}\'')),
    "never": (r"[45]\d\d( [45]\d\d)*", 'HTTP status codes, such as "400 409"'),
}


@dataclass(frozen=True, slots=True)
class AdminApi:
    """The table ``[raft.http]``. The other methods require that it has no :meth:`mistakes`."""

    table: Mapping[str, str]
    without: tuple[str, ...] = ()
    """What the Raft lacks (``raft.without``): its call is not needed."""
    static: bool = False
    """The members are never changed (``cluster.membership``)."""

    def mistakes(self) -> Iterator[tuple[str, str]]:
        """Yield each key that is missing or malformed, and the rest of a sentence about it."""
        for name in sorted(self.table.keys() - _FORMS.keys()):
            yield name, f"is not a valid key. Valid keys: {'|'.join(_FORMS)}"
        for name, (pattern, form) in _FORMS.items():
            text = self.table.get(name)
            if text is None:
                if name in _TO_READ:
                    yield name, f"is missing. Set it to {form}"
            elif not re.fullmatch(pattern, PLACEHOLDER.sub("1", text)):
                yield name, f"must be {form}"
            elif name in _CHANGES:
                if not PLACEHOLDER.search(text):
                    yield name, "must identify the node with {id} or {address}"
                try:
                    self.request(name, "1", "10.0.0.1")
                except ValueError:
                    yield name, "has a request body that is not valid JSON"

    def gaps(self) -> tuple[str, ...]:
        """Return the reasons why a handover through this API is unsafe; empty: it is safe. A
        member list that never changes is committed, and is the same at any two moments."""
        if self.static:
            return ()
        covered = {*self.table, *(_CALL_OF[one] for one in self.without)}
        found = [
            f"without `{key}`, {why}" for key, why in _TO_HAND_OVER.items() if key not in covered
        ]
        if apart := [
            f"`{key}`"
            for key in _OF_ONE_MOMENT
            if key in self.table and self.path(key) != self.table["status"]
        ]:
            found.append(
                f"{and_list(apart)} must be in the `status` response, because separate responses "
                "could come from different times or nodes"
            )
        return tuple(found)

    def path(self, fact: str) -> str:
        """Return the path at which a node reports this fact."""
        return self.table[fact].partition("#")[0] or self.table["status"]

    def pick(self, name: str, answer: Any) -> Any:
        """Return what this key's pointer (RFC 6901) points at. Raises ``ValueError``."""
        return pick(f"raft.http.{name}", self.table[name], answer)

    def request(self, change: str, raft_id: str, address: str) -> tuple[str, str, dict[str, Any]]:
        """Return method, path and body of a membership change. Raises ``ValueError``."""
        return request_of(self.table[change], {"id": raft_id, "address": address})

    def means_never(self, status: int) -> bool:
        """Whether a change that is answered with this HTTP status need not be tried again."""
        return str(status) in self.table.get("never", "").split()


def _check_readable(raft: Raft, origin: ConfigSource) -> None:
    if raft.http:
        for name, problem in AdminApi(raft.http).mistakes():
            origin.refuse(f"raft.http.{name}", f"{problem} ({PAGE})")


def _check(configuration: Configuration, origin: ConfigSource) -> None:
    raft = configuration.raft
    if raft.http:
        _check_admin_api(configuration, origin)
    # Without a spare vote, every deployment would move all users to green and then roll back.
    count = configuration.service.desired_count
    voters, least = raft.policy.wanted_voters(count) or count, 2 * raft.tolerance + 2
    if raft.without and voters < least and configuration.membership != STATIC:
        origin.refuse(
            "raft.without",
            f"requires at least {least} voters for a tolerance of {raft.tolerance} (got "
            f"{voters}), because one voter is temporarily unavailable during a handover. Raise "
            "service.desired_count",
        )


def _check_admin_api(configuration: Configuration, origin: ConfigSource) -> None:
    raft = configuration.raft
    if gaps := AdminApi(raft.http, raft.without, configuration.membership == STATIC).gaps():
        origin.refuse(
            "raft.http",
            f"does not support a safe handover: {'; '.join(gaps)}. See {PAGE} to fix this. The "
            f"current mapping requires {STATIC_NEEDS}",
        )
    if "transfer" not in raft.http and TRANSFER not in raft.without:
        origin.refuse(
            "raft.http.transfer",
            f'is missing. If the server cannot transfer leadership, add "{TRANSFER}" to '
            "raft.without. Restarting the leader will then trigger an election",
        )
    room = MOST_CHARACTERS - sum(map(length_of, configuration.checks))
    if (length := len(json.dumps(dict(raft.http)))) > room:
        origin.refuse(
            "raft.http",
            f"is too long ({length} characters, limit {room}). It shares Lambda's 4 KB "
            "environment variable limit with [[checks]], so shorten one of them",
        )


KEYS = ConfigExtension(
    exclusive={
        "raft.without": "the other dialects have fixed capabilities",
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    check=_check,
    check_readable=_check_readable,
)
