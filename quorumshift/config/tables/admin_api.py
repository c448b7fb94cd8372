"""``[raft.http]``: where an admin API that exists already has what the dialect ``http`` needs.

docs/your-own-raft.md explains the keys. With any gap, no member list could be confirmed.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from quorumshift.config.keys import LEARNERS, TRANSFER
from quorumshift.domain.text import and_list

PAGE = "docs/your-own-raft.md"
_OF_ONE_MOMENT = ("id", "term", "leader", "last_index", "applied_index", "members", "committed")
FACTS = (*_OF_ONE_MOMENT, "cluster")
"""What a node tells."""
_OF_A_MEMBER = ("member_id", "member_address", "member_votes")
_CHANGES = ("admit", "promote", "remove", "transfer")
_TO_READ = ("status", "leader", "last_index", "applied_index", "members", *_OF_A_MEMBER)
_TO_HAND_OVER = {
    "id": "a new task at the address of a lost voter would be taken for that voter",
    "cluster": "a task that founded a cluster of its own would be taken for the service's",
    "term": "nobody can tell whether the leader has been replaced",
    "committed": "the member list may be one that never comes into force",
    "admit": "nodes join when they like, and cannot be brought back for a rollback",
    "promote": "new nodes vote before anybody has tried them, or never",
    "remove": "the old votes would stay when their tasks end",
    "transfer": "leadership cannot be moved to a new voter",
}
"""Key → what would go wrong without it."""
_CALL_OF = {LEARNERS: "promote", TRANSFER: "transfer"}
_PATH = r"/[A-Za-z0-9._~/:@+,;=&%?-]*"
_POINTER = r"#(/([^/~]|~[01])*)+"
_PLACEHOLDER = re.compile(r"\{(id|address)\}")
_FORMS = {
    "status": (_PATH, 'a path, such as "/status"'),
    **dict.fromkeys(FACTS, (f"({_PATH})?{_POINTER}", 'like "#/raft/term" or "/nodes#/list"')),
    **dict.fromkeys(_OF_A_MEMBER, (_POINTER, 'a pointer into one member, such as "#/id"')),
    **dict.fromkeys(
        _CHANGES,
        (rf"(POST|PUT|DELETE) {_PATH}( \{{.*)?", """like 'POST /promote {"id": "{id}"}'"""),
    ),
    "never": (r"[45]\d\d( [45]\d\d)*", 'HTTP statuses, such as "400 409"'),
}
KEYS = tuple(_FORMS)


@dataclass(frozen=True, slots=True)
class AdminApi:
    """``table``: as the file has it. Only :meth:`mistakes` may be asked of one that has any."""

    table: Mapping[str, str]
    without: tuple[str, ...] = ()
    """What the Raft lacks (``raft.without``): its call is not needed."""

    def mistakes(self) -> Iterator[tuple[str, str]]:
        """Each key that is missing or malformed, and the rest of a sentence about it."""
        for name, (pattern, form) in _FORMS.items():
            text = self.table.get(name)
            if text is None:
                if name in _TO_READ:
                    yield name, f"is missing; it must be {form}"
            elif not re.fullmatch(pattern, _PLACEHOLDER.sub("1", text)):
                yield name, f"must be {form}"
            elif name in _CHANGES:
                if not _PLACEHOLDER.search(text):
                    yield name, "must say which node is meant, with {id} or {address}"
                try:
                    self.request(name, "1", "10.0.0.1")
                except ValueError:
                    yield name, "has a body that is not JSON"

    def gaps(self) -> tuple[str, ...]:
        """Why no handover through this API is safe; empty: it is."""
        covered = {*self.table, *(_CALL_OF[one] for one in self.without)}
        found = [f"no `{key}`: {why}" for key, why in _TO_HAND_OVER.items() if key not in covered]
        if apart := [
            f"`{key}`"
            for key in _OF_ONE_MOMENT
            if key in self.table and self.path(key) != self.table["status"]
        ]:
            found.append(
                f"{and_list(apart)} not in the answer of `status`: two answers may be of two "
                "moments, or of two nodes"
            )
        return tuple(found)

    def path(self, fact: str) -> str:
        """Where a node is asked for this."""
        return self.table[fact].partition("#")[0] or self.table["status"]

    def pick(self, name: str, answer: Any) -> Any:
        """What this key's pointer (RFC 6901) points at. Raises ``ValueError``."""
        for part in self.table[name].partition("#/")[2].split("/"):
            step = part.replace("~1", "/").replace("~0", "~")
            if isinstance(answer, list):
                answer = {str(at): one for at, one in enumerate(answer)}
            if not isinstance(answer, dict) or step not in answer:
                raise ValueError(
                    f"raft.http.{name} is {self.table[name]!r}, and the answer has no {step!r}"
                )
            answer = answer[step]
        return answer

    def request(self, change: str, raft_id: str, address: str) -> tuple[str, str, dict[str, Any]]:
        """Method, path and body of a change of this node. Raises ``ValueError``."""
        method, _, rest = self.table[change].partition(" ")
        path, _, body = rest.partition(" ")
        values = {"id": raft_id, "address": address}
        path = _PLACEHOLDER.sub(lambda found: quote(values[found[1]], safe=""), path)
        body = _PLACEHOLDER.sub(lambda found: json.dumps(values[found[1]])[1:-1], body)
        return method, path, json.loads(body or "{}")

    def means_never(self, status: int) -> bool:
        """Whether a change that is answered with this HTTP status need not be tried again."""
        return str(status) in self.table.get("never", "").split()
