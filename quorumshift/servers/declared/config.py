"""Declares and validates ``[raft.declared]``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorumshift.config.keys import OwnKeys, key
from quorumshift.servers.mapping import CHANGE, PATH, PLACEHOLDER, POINTER, request_of

if TYPE_CHECKING:
    from quorumshift.config.raft import Raft
    from quorumshift.config.schema import Origin

PAGE = "docs/any-server.md"
QUESTIONS, CHANGES = ("ready", "spare", "leader"), ("drain", "done")


@dataclass(frozen=True, slots=True)
class Declaration:
    """``[raft.declared]``: what the nodes of any other server are asked (docs/any-server.md)."""

    server: str = key("", pattern=r"|[a-z0-9-]{1,30}", allowed="a name in small letters, or empty")
    """The preset that it came from."""
    ready: str = key("")
    """Is this node whole again?"""
    ready_container: str = key("", pattern=r"|[\w-]{1,255}", allowed="a container's name, or empty")
    """ECS must call this container healthy. It or ``ready`` is required."""
    spare: str = key("")
    """May this node stop now?"""
    leader: str = key("")
    """Does it lead?"""
    drain: str = key("")
    """Sent before a node is released."""
    done: str = key("")
    """Sent when all are back, and after every ending."""
    empty_disk: bool = key(False)
    """A node may come back without its data."""

    @property
    def calls(self) -> tuple[str, ...]:
        """The keys that have a request."""
        return tuple(name for name in (*QUESTIONS, *CHANGES) if getattr(self, name))


class Question(NamedTuple):
    """``PATH[#POINTER][ = A | B]``. The answer is yes if the field, or without a pointer the
    status, has one of the ``values``."""

    path: str
    pointer: str
    values: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Question:
        """Raises ``ValueError`` with the rest of a sentence that begins with the key."""
        where, *wanted = re.split(r"\s+=\s*|\s*=\s+", text.removeprefix("GET "), maxsplit=1)
        path, mark, pointer = where.partition("#")
        values = tuple(one.strip() for one in "".join(wanted).split("|") if one.strip())
        if not re.fullmatch(f"{PATH}({POINTER})?", PLACEHOLDER.sub("1", where)):
            raise ValueError('must be like "/ready", "/ready = 204" or "/health#/status = green"')
        if mark and not values:
            raise ValueError(f'must say which value means yes, as in "{where} = true"')
        if not mark and not all(re.fullmatch(r"[25]\d\d", one) for one in values):
            raise ValueError('has no pointer such as "#/status", so its values must be statuses')
        return cls(path, mark + pointer, values or ("200",))


def _check_readable(raft: Raft, origin: Origin) -> None:
    table: Declaration = raft.options
    if not (table.ready or table.ready_container):
        origin.refuse("raft.declared.ready", f"is missing; add it, or ready_container ({PAGE})")
    if table.drain and not table.done:
        why = "nothing would undo the drain of a node that then stays"
        origin.refuse("raft.declared.drain", f"needs done: {why} ({PAGE})")
    for name in table.calls:
        try:
            _parse(name, getattr(table, name))
        except ValueError as error:
            origin.refuse(f"raft.declared.{name}", f"{error} ({PAGE})")


def _parse(name: str, text: str) -> None:
    if "{id}" in text:
        raise ValueError("has {id}, and a declared node has only an {address}")
    if name in QUESTIONS:
        Question.parse(text)
    elif not re.fullmatch(CHANGE, PLACEHOLDER.sub("1", text)):
        raise ValueError("""must be like 'POST /drain' or 'PUT /settings {"move": false}'""")
    else:
        try:
            request_of(text, {"address": "10.0.0.1"})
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
