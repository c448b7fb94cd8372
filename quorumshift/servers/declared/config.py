"""Declares and validates ``[raft.declared]``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config.keys import OwnKeys, key, keyword
from quorumshift.servers.declared.questions import Question
from quorumshift.servers.mapping import CHANGE, PLACEHOLDER, request_of

if TYPE_CHECKING:
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import Origin

PAGE = "docs/any-server.md"
QUESTIONS = ("ready", "spare", "leader", "drain_if", "drained", "done_if")
VALUES, CHANGES = ("id", "members"), ("handover", "drain", "done")
_CONTAINER = {"pattern": r"|[\w-]{1,255}", "allowed": "a container's name, or empty"}
_NEEDS = {
    "drain": ("done", "nothing would undo the drain of a node that then stays"),
    "drain_if": ("drain", "it has no effect"),
    "drained": ("drain", "it has no effect"),
    "done_if": ("done", "it has no effect"),
    "handover": ("leader", "it is sent only to the node that leads"),
}


@dataclass(frozen=True, slots=True)
class Declaration:
    """``[raft.declared]``: what the nodes of any other server are asked (docs/any-server.md). A
    question may be a list; then each must say yes."""

    server: str = key("", pattern=r"|[a-z0-9-]{1,30}", allowed="a name in small letters, or empty")
    """The preset that it came from."""
    ready: str = key("", lines=True)
    """Is this node whole again?"""
    ready_container: str = key("", **_CONTAINER)
    """ECS must call this container healthy. It or ``ready`` is required."""
    spare: str = key("", lines=True)
    """Can the cluster do without this node now?"""
    spare_container: str = keyword("", **_CONTAINER)
    """The same, by the health of this container."""
    members: str = keyword("")
    """Whom does this node see, or which cluster is it in?"""
    id: str = keyword("")
    """What does the server call this node? That is ``{id}`` in the other keys."""
    leader: str = key("", lines=True)
    """Does it lead?"""
    leader_container: str = keyword("", **_CONTAINER)
    """The same, by the health of this container."""
    handover: str = keyword("")
    """Sent to the leader, which is released only when it no longer leads."""
    drain: str = key("")
    """Sent before a node is released."""
    drain_if: str = keyword("", lines=True)
    """``drain`` is left out unless this says yes."""
    drained: str = keyword("", lines=True)
    """After ``drain``, the node is released only when this says yes."""
    done: str = key("")
    """Sent when all are back, and after every ending."""
    done_if: str = keyword("", lines=True)
    """``done`` is left out unless this says yes."""
    token_header: str = keyword("", pattern=r"|[A-Za-z0-9-]{1,80}", allowed="a header, or empty")
    """The header for the ``token`` of ``raft.secret``; empty: it is sent as a bearer token."""
    empty_disk: bool = key(False)
    """A node may come back without its data."""

    @property
    def containers(self) -> dict[str, str]:
        """Question → the container that answers it."""
        names = {key: getattr(self, f"{key}_container") for key in ("ready", "spare", "leader")}
        return {question: name for question, name in names.items() if name}

    @property
    def calls(self) -> tuple[str, ...]:
        """The keys that have a request."""
        return tuple(name for name in (*QUESTIONS, *VALUES, *CHANGES) if getattr(self, name))


def _check_readable(raft: Raft, origin: Origin) -> None:
    table: Declaration = raft.options
    if not (table.ready or table.ready_container):
        origin.refuse("raft.declared.ready", f"is missing; add it, or ready_container ({PAGE})")
    for name, (needed, why) in _NEEDS.items():
        if getattr(table, name) and not getattr(table, needed):
            origin.refuse(f"raft.declared.{name}", f"needs {needed}: without it {why} ({PAGE})")
    for name in table.calls:
        try:
            _parse(name, getattr(table, name), has_id=bool(table.id) and name != "id")
        except ValueError as error:
            origin.refuse(f"raft.declared.{name}", f"{error} ({PAGE})")


def _parse(name: str, text: str, *, has_id: bool) -> None:
    if "{id}" in text and not has_id:
        raise ValueError("has {id}, and without the key id a node has only an {address}")
    if name in QUESTIONS:
        for line in text.splitlines():
            Question.parse(line)
    elif name in VALUES:
        Question.of_value(text)
    elif not re.fullmatch(CHANGE, PLACEHOLDER.sub("1", text)):
        raise ValueError("""must be like 'POST /drain' or 'PUT /settings {"move": false}'""")
    else:
        try:
            request_of(text, {"address": "10.0.0.1", "id": "1"})
        except ValueError:
            raise ValueError("has a body that is not JSON") from None


KEYS = OwnKeys(
    Declaration,
    exclusive={
        "raft.tls": "the other server kinds connect without TLS",
        "raft.secret": "the other server kinds take no credentials",
    },
    check_readable=_check_readable,
)
