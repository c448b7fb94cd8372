"""Declares and validates ``[raft.declared]``."""

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config.keys import SAFE, ConfigExtension, key, keyword
from quorumshift.servers.mapping import CHANGE, PLACEHOLDER, parse_request_template
from quorumshift_guard.servers.declared.http_checks import HttpCheck

if TYPE_CHECKING:
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import ConfigSource

PAGE = "docs/servers/any-server.md"
CHECK_KEYS = ("ready", "caught_up", "spare", "leader", "drain_if", "drained", "done_if")
QUERY_KEYS = ("id", "members")
REQUEST_KEYS = ("handover", "drain", "done")
_CONTAINER = {"pattern": r"|[\w-]{1,255}", "allowed": "a container name, or empty"}
_KEY_DEPENDENCIES = {
    "drain": ("done", "a drained node that is not replaced would stay drained"),
    "drain_if": ("drain", "the setting has no effect"),
    "drained": ("drain", "the setting has no effect"),
    "done_if": ("done", "the setting has no effect"),
    "handover": ("leader", "the guard cannot find the leader to send the request to"),
}
"""Key → the key that it requires, and what would go wrong otherwise."""


@dataclass(frozen=True, slots=True)
class Declaration:
    """``[raft.declared]``: the checks for a server without built-in support. If you set a key to a
    list of checks, all of them must pass. See docs/servers/any-server.md for the syntax."""

    server: str = key(
        "", effect=SAFE, pattern=r"|[a-z0-9-]{1,30}", allowed="a lowercase name, or empty"
    )
    """The preset that this table was copied from. It selects the guard's rules for that server,
    such as which upgrades are irreversible."""
    ready: str = key("", effect=SAFE, lines=True)
    """A check that passes when this node is healthy and has caught up, for example ``/ready``."""
    ready_container: str = key("", effect=SAFE, **_CONTAINER)
    """A container whose ECS health check passes when the node is ready. Set this key, ``ready``, or
    both."""
    caught_up: str = keyword("", effect=SAFE, lines=True)
    """A check that a replacement task must pass in addition to ``ready``. The guard stops running
    this check once it has locked the task, so use it for a condition that old nodes can fail during
    an upgrade."""
    spare: str = key("", effect=SAFE, lines=True)
    """A check that passes when the cluster can tolerate stopping this node, for example
    ``/state#/status = green``."""
    spare_container: str = keyword("", effect=SAFE, **_CONTAINER)
    """A container whose ECS health check passes when the cluster can tolerate stopping this
    node."""
    members: str = keyword("", effect=SAFE)
    """A query that returns a list or count of the nodes that this node sees, or its cluster ID. For
    example, ``/cluster#/uuid``."""
    id: str = keyword("", effect=SAFE)
    """A query that returns the server's name for this node. The result replaces ``{id}`` in the
    other keys."""
    leader: str = key("", effect=SAFE, lines=True)
    """A check that passes only on the leader. The guard replaces the leader last."""
    leader_container: str = keyword("", effect=SAFE, **_CONTAINER)
    """A container whose ECS health check passes only on the leader."""
    handover: str = keyword("", effect=SAFE)
    """A request that asks the leader to step down. The node stays locked until it's no longer the
    leader."""
    drain: str = key("", effect=SAFE)
    """A request that the guard sends to a node before unlocking it, for example ``POST /drain``."""
    drain_if: str = keyword("", effect=SAFE, lines=True)
    """A check that must pass for the guard to send the ``drain`` request."""
    drained: str = keyword("", effect=SAFE, lines=True)
    """A check that passes when the node has finished draining. After sending the ``drain`` request,
    the guard keeps the node locked until this check passes."""
    done: str = key("", effect=SAFE)
    """A request that undoes ``drain``. It's sent when all nodes are ready again, and whenever a
    deployment ends."""
    done_if: str = keyword("", effect=SAFE, lines=True)
    """A check that must pass for the guard to send the ``done`` request."""
    token_header: str = keyword(
        "", effect=SAFE, pattern=r"|[A-Za-z0-9-]{1,80}", allowed="an HTTP header name, or empty"
    )
    """The HTTP header for the ``token`` in ``raft.secret``. If you omit this key, the token is sent
    as a bearer token in the ``Authorization`` header."""
    empty_disk: bool = key(False, effect=SAFE)
    """Whether a node can safely restart without its data."""

    @property
    def containers(self) -> dict[str, str]:
        """The container whose health check implements each check, by the check's name."""
        names = {key: getattr(self, f"{key}_container") for key in ("ready", "spare", "leader")}
        return {check_name: name for check_name, name in names.items() if name}

    @property
    def calls(self) -> tuple[str, ...]:
        """The names of the configured keys that send an HTTP request to the nodes."""
        return tuple(
            name for name in (*CHECK_KEYS, *QUERY_KEYS, *REQUEST_KEYS) if getattr(self, name)
        )


def _validate_declaration(raft: Raft, source: ConfigSource) -> None:
    """Reject a declaration that has no readiness check, lacks a required key, or has invalid
    syntax."""
    declaration: Declaration = raft.options
    if not (declaration.ready or declaration.ready_container):
        source.refuse(
            "raft.declared.ready", f"is missing. Set either ready or ready_container ({PAGE})"
        )
    for name, (required_key, consequence) in _KEY_DEPENDENCIES.items():
        if getattr(declaration, name) and not getattr(declaration, required_key):
            source.refuse(
                f"raft.declared.{name}",
                f"requires raft.declared.{required_key}. Otherwise, {consequence} ({PAGE})",
            )
    for name in declaration.calls:
        try:
            _validate_key_syntax(
                name, getattr(declaration, name), has_id=bool(declaration.id) and name != "id"
            )
        except ValueError as error:
            source.refuse(f"raft.declared.{name}", f"{error} ({PAGE})")


def _validate_key_syntax(name: str, text: str, *, has_id: bool) -> None:
    """Raise ``ValueError`` unless ``text`` is a valid check, query or request for the key ``name``.
    Placeholders are replaced with sample values. ``has_id`` says whether ``{id}`` is allowed."""
    if "{id}" in text and not has_id:
        raise ValueError("uses {id}, but raft.declared.id is not set. Set it, or use {address}")
    if name in CHECK_KEYS:
        for line in text.splitlines():
            HttpCheck.parse(line)
    elif name in QUERY_KEYS:
        HttpCheck.parse_query(text)
    elif not re.fullmatch(CHANGE, PLACEHOLDER.sub("1", text)):
        raise ValueError(
            "must be a request such as 'POST /drain' or 'PUT /settings {\"move\": false}'"
        )
    else:
        try:
            parse_request_template(text, {"address": "10.0.0.1", "id": "1"})
        except ValueError:
            raise ValueError("has a request body that is not valid JSON") from None


KEYS = ConfigExtension(
    Declaration,
    # This dialect accepts these keys. Each text is the error for a dialect that doesn't.
    exclusive={
        "raft.tls": "this dialect does not support TLS",
        "raft.secret": "this dialect does not use credentials",
    },
    check_readable=_validate_declaration,
)
