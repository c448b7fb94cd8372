"""Declares and validates the configuration keys for a team's own Raft.

``[raft.http]`` maps an existing admin API to the calls that a handover needs;
docs/servers/your-own-raft.md explains its keys.
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from quorumshift.config.checks import MAX_CHECKS_CHARACTERS, measure_check
from quorumshift.config.keys import LEARNERS, STATIC, TRANSFER, ConfigExtension
from quorumshift.config.raft import STATIC_MEMBERSHIP_ADVICE
from quorumshift.domain.text import and_list
from quorumshift.servers.mapping import (
    CHANGE,
    PATH,
    PLACEHOLDER,
    POINTER,
    parse_request_template,
    resolve_pointer,
)

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import ConfigSource

PAGE = "docs/servers/your-own-raft.md"
_ATOMIC_STATUS_KEYS = (
    "id",
    "term",
    "leader",
    "last_index",
    "applied_index",
    "members",
    "committed",
)
"""The values that must come from a single response, so that they're consistent."""
STATUS_KEYS = (*_ATOMIC_STATUS_KEYS, "cluster")
"""The keys that point to a value that each node reports."""
_MEMBER_KEYS = ("member_id", "member_address", "member_votes")
_CHANGE_KEYS = ("admit", "promote", "remove", "transfer")
_REQUIRED_KEYS = ("status", "leader", "last_index", "applied_index", "members", *_MEMBER_KEYS)
_HANDOVER_KEYS = {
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
_KEY_BY_CAPABILITY = {LEARNERS: "promote", TRANSFER: "transfer"}
_SYNTAX_BY_KEY = {
    "status": (PATH, 'a path, such as "/status"'),
    **dict.fromkeys(
        STATUS_KEYS,
        (f"({PATH})?{POINTER}", 'a JSON pointer, such as "#/raft/term" or "/nodes#/list"'),
    ),
    **dict.fromkeys(
        _MEMBER_KEYS, (POINTER, 'a JSON pointer within a member entry, such as "#/id"')
    ),
    **dict.fromkeys(_CHANGE_KEYS, (CHANGE, 'a request, such as \'POST /promote {"id": "{id}"}\'')),
    "never": (r"[45]\d\d( [45]\d\d)*", 'HTTP status codes, such as "400 409"'),
}


@dataclass(frozen=True, slots=True)
class AdminApi:
    """The ``[raft.http]`` table. Other methods assume that :meth:`find_errors` finds nothing."""

    table: Mapping[str, str]
    without: tuple[str, ...] = ()
    """The capabilities that the server lacks (``raft.without``), whose requests aren't needed."""
    static: bool = False
    """The members are never changed (``cluster.membership``)."""

    def find_errors(self) -> Iterator[tuple[str, str]]:
        """Yield each unknown, missing or malformed key, with a message that follows the key's
        name."""
        for name in sorted(self.table.keys() - _SYNTAX_BY_KEY.keys()):
            yield name, f"is not a valid key. Valid keys: {'|'.join(_SYNTAX_BY_KEY)}"
        for name, (pattern, expected_form) in _SYNTAX_BY_KEY.items():
            text = self.table.get(name)
            if text is None:
                if name in _REQUIRED_KEYS:
                    yield name, f"is missing. Set it to {expected_form}"
            elif not re.fullmatch(pattern, PLACEHOLDER.sub("1", text)):
                yield name, f"must be {expected_form}"
            elif name in _CHANGE_KEYS:
                if not PLACEHOLDER.search(text):
                    yield name, "must identify the node with {id} or {address}"
                try:
                    self.request(name, raft_id="1", address="10.0.0.1")  # sample values
                except ValueError:
                    yield name, "has a request body that is not valid JSON"

    def list_handover_risks(self) -> tuple[str, ...]:
        """Return the reasons why a handover through this API is unsafe, if any.

        Static membership has none: a list that never changes is always committed and consistent.
        """
        if self.static:
            return ()
        covered = {*self.table, *(_KEY_BY_CAPABILITY[capability] for capability in self.without)}
        risks = [
            f"without `{key}`, {risk}" for key, risk in _HANDOVER_KEYS.items() if key not in covered
        ]
        separate_keys = [
            f"`{key}`"
            for key in _ATOMIC_STATUS_KEYS
            if key in self.table and self.path(key) != self.table["status"]
        ]
        if separate_keys:
            risks.append(
                f"{and_list(separate_keys)} must be in the `status` response, because separate "
                "responses could come from different times or nodes"
            )
        return tuple(risks)

    def path(self, key: str) -> str:
        """Return the URL path that serves a key's value, which defaults to the ``status`` path."""
        return self.table[key].partition("#")[0] or self.table["status"]

    def select_value(self, name: str, document: Any) -> Any:
        """Return the value that the JSON pointer in the key ``name`` selects. Raises
        ``ValueError``."""
        return resolve_pointer(f"raft.http.{name}", self.table[name], document)

    def request(self, change: str, raft_id: str, address: str) -> tuple[str, str, dict[str, Any]]:
        """Return method, path and body of a membership change. Raises ``ValueError``."""
        return parse_request_template(self.table[change], {"id": raft_id, "address": address})

    def is_permanent_rejection(self, status: int) -> bool:
        """Whether ``raft.http.never`` lists this HTTP status, so that a retry is pointless."""
        return str(status) in self.table.get("never", "").split()


def _validate_syntax(raft: Raft, source: ConfigSource) -> None:
    if raft.http:
        for name, problem in AdminApi(raft.http).find_errors():
            source.refuse(f"raft.http.{name}", f"{problem} ({PAGE})")


def _validate_handover(configuration: Configuration, source: ConfigSource) -> None:
    """Reject an unsafe API mapping, or too few voters for a server that lacks a capability."""
    raft = configuration.raft
    if raft.http:
        _check_admin_api(configuration, source)
    # Without a spare vote, every deployment would move all users to green and then roll back.
    task_count = configuration.service.desired_count
    voters = raft.policy.wanted_voters(task_count) or task_count
    min_voters = 2 * raft.tolerance + 2  # one more than the tolerance normally needs
    if raft.without and voters < min_voters and configuration.membership != STATIC:
        source.refuse(
            "raft.without",
            f"requires at least {min_voters} voters for a tolerance of {raft.tolerance} (got "
            f"{voters}), because one voter is temporarily unavailable during a handover. Raise "
            "service.desired_count",
        )


def _check_admin_api(configuration: Configuration, source: ConfigSource) -> None:
    """Reject a ``[raft.http]`` table that's unsafe for a handover, omits ``transfer`` without
    declaring so, or doesn't fit in Lambda's environment variables."""
    raft = configuration.raft
    if raft.checksums:
        source.refuse("raft.checksums", "is not supported with [raft.http]. Remove this key")
    if risks := AdminApi(
        raft.http, raft.without, static=configuration.membership == STATIC
    ).list_handover_risks():
        source.refuse(
            "raft.http",
            f"does not support a safe handover: {'; '.join(risks)}. See {PAGE} to fix this. The "
            f"current mapping requires {STATIC_MEMBERSHIP_ADVICE}",
        )
    if "transfer" not in raft.http and TRANSFER not in raft.without:
        source.refuse(
            "raft.http.transfer",
            f'is missing. If the server cannot transfer leadership, add "{TRANSFER}" to '
            "raft.without. Restarting the leader will then trigger an election",
        )
    max_length = MAX_CHECKS_CHARACTERS - sum(map(measure_check, configuration.checks))
    if (length := len(json.dumps(dict(raft.http)))) > max_length:
        source.refuse(
            "raft.http",
            f"is too long ({length} characters, limit {max_length}). It shares Lambda's 4 KB "
            "environment variable limit with [[checks]], so shorten one of them",
        )


KEYS = ConfigExtension(
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.without": "the other dialects have fixed capabilities",
        "raft.checksums": "only your own server has to provide checksums",
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
        "raft.snapshot_days": "this dialect does not support snapshots",
    },
    snapshots_need_setup=True,
    check=_validate_handover,
    check_readable=_validate_syntax,
)
