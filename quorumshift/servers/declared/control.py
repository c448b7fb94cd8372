"""Asks the nodes what ``[raft.declared]`` says, and sends its two requests."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, NamedTuple, NoReturn

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import MOST_BYTES, CallFailed, Security, endpoint, in_parallel
from quorumshift.adapters.http import SUCCESS, request
from quorumshift.domain.cluster.observation import (
    Membership,
    RaftMember,
    RaftRole,
    RaftView,
    Report,
    Task,
)
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.declared.config import Declaration, Question
from quorumshift.servers.mapping import filled, pick, request_of

_SECONDS = 3.0
"""For one request. No step is done on an observation that took much longer."""
_LONGEST_VALUE = 40
_MISTAKES = {
    **dict.fromkeys(range(300, 400), "a redirect, which is not followed; name its target"),
    **dict.fromkeys((401, 403), "a refusal; check the user or token in raft.secret"),
    **dict.fromkeys((404, 405), "an unknown path or method; correct it, or raft.port"),
}


class Answer(NamedTuple):
    """``text``: the request, and what came back. ``came``: the node has answered at all.
    ``usable``: with a yes or a no."""

    yes: bool
    text: str
    came: bool = True
    usable: bool = True


@dataclass(slots=True)
class DeclaredNodes:
    """Implements ``ports.RaftControl`` and ``ports.raft.Ready``. A node's id is its address."""

    table: Declaration
    port: int
    access: Access
    dialect: Capabilities

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Ask all tasks at once."""
        return self._view({task.address: task.healthy for task in tasks})

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """The same where ECS is not known, so no container counts as healthy."""
        return self._view(dict.fromkeys(addresses, ()))

    def _view(self, healthy: Mapping[str, Sequence[str]]) -> RaftView:
        if self.table.calls:
            self.access.refresh()
        found = in_parallel(lambda at: self._report(at, healthy[at]), [*healthy])
        reports = {one.raft_id: one for one in found if isinstance(one, Report)}
        if healthy and not reports:
            return RaftView((), Membership.UNKNOWN, {}, tuple(map(str, found)))
        members = tuple(RaftMember(at, at, RaftRole.VOTER) for at in healthy)
        return RaftView(members, Membership.DECLARED, reports)

    def _report(self, address: str, healthy: Sequence[str]) -> Report | str:
        """Returns why there is none, as a sentence."""
        table, complaint, needed = self.table, "", ""
        if table.ready and not (ready := self.ask("ready", address)).yes:
            if not ready.came:
                return f"{address}: {ready.text}."
            complaint = f"is not ready: {ready.text}"
        if table.ready_container and table.ready_container not in healthy:
            complaint = f"is not ready: ECS does not call {table.ready_container} healthy"
        if table.spare and not (spare := self.ask("spare", address)).yes:
            needed = f"cannot be spared: {spare.text}"
        leads = table.leader and not complaint and self.ask("leader", address).yes
        leader = address if leads else None
        return Report(address, 0, leader, 0, 0, complaint=complaint, needed=needed)

    def ask(self, name: str, address: str, path: str = "") -> Answer:
        """Ask one of ``QUESTIONS``. No answer means no. ``path``: instead of its own."""
        question, values = Question.parse(getattr(self.table, name)), _values(address)
        answer, status, body = self._call("GET", address, path or filled(question.path, values))
        if not answer.usable:
            return answer
        if not question.pointer or status not in SUCCESS:
            return answer._replace(yes=not question.pointer and str(status) in question.values)
        try:
            value = pick(f"raft.declared.{name}", question.pointer, _json(body))
        except ValueError as error:
            return Answer(False, f"{answer.text}, but {error}", usable=False)
        word = value if isinstance(value, str) else json.dumps(value)
        wanted = (one.replace("{address}", values["address"]) for one in question.values)
        shown = "no single value" if isinstance(value, dict | list) else word[:_LONGEST_VALUE]
        return Answer(word in wanted, f"{answer.text} with {question.pointer} = {shown}")

    def send(self, name: str, address: str) -> Answer:
        """Send one of ``CHANGES``."""
        method, path, body = request_of(getattr(self.table, name), _values(address))
        answer, status, _ = self._call(method, address, path, body)
        return answer._replace(yes=answer.usable and status in SUCCESS)

    def _call(
        self, method: str, address: str, path: str, body: Mapping[str, Any] | None = None
    ) -> tuple[Answer, int, bytes]:
        """No body is quoted: a stranger may echo our credentials."""
        security, known = self.access.security, self.access.known
        if known.username and not known.token:
            pairs = (f"{one.username}:{one.password}".encode() for one in known.logins)
            tokens = (f"Basic {base64.b64encode(pair).decode()}" for pair in pairs)
            security = Security(security.tls, security.name, *tokens)
        try:
            with request(address, self.port, path, body or {}, _SECONDS, security, method) as got:
                status, text = got.status, got.read(MOST_BYTES)
                is_page = "html" in got.getheader("Content-Type", "").lower()
        except CallFailed as error:
            return Answer(False, f"{method} {path}: {error}", came=False, usable=False), 0, b""
        mistake = _MISTAKES.get(status, "")
        if status == HTTPStatus.OK and is_page and text.lstrip().startswith(b"<"):
            mistake = "a web page, perhaps for a login; name a path of the API"
        said = f"{method} {path} answered {status}{mistake and f', {mistake}'}"
        return Answer(False, said, usable=not mistake), status, text

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Send ``drain`` to the node that stops next."""
        self._change("drain", [raft_id])

    def done(self, via: Sequence[str]) -> None:
        """Send ``done`` to every node that answers, if it names one; else to one of them."""
        each = "{address}" in self.table.done
        for some in ([one] for one in via) if each else [via]:
            self._change("done", some)

    def _change(self, name: str, addresses: Sequence[str]) -> None:
        self.access.refresh()
        answer = Answer(False, "no node answers", came=False)
        for address in addresses:
            if (answer := self.send(name, address)).yes:
                return
        error = ChangeRefused if answer.came and not answer.usable else Transient
        raise error(f"raft.declared.{name}: {answer.text}")

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise ChangeRefused("the members of a declared server are never changed")

    admit = promote = transfer = remove = _refuse


def _values(address: str) -> dict[str, str]:
    return {"address": endpoint(address)[0]}


def _json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError):
        size = f"over {MOST_BYTES:,} bytes" if len(body) >= MOST_BYTES else "no JSON"
        raise ValueError(f"the answer is {size}") from None
