"""Asks the nodes what ``[raft.declared]`` says, and sends its requests."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, NamedTuple, NoReturn

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import (
    MOST_BYTES,
    CallFailed,
    Security,
    TimedOut,
    Untrusted,
    endpoint,
    in_parallel,
)
from quorumshift.adapters.http import SUCCESS, request
from quorumshift.domain.cluster.observation import (
    Colour,
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.declared.config import VALUES, Declaration
from quorumshift.servers.declared.http_checks import HttpCheck
from quorumshift.servers.declared.members import SINGLE_LEADER, rival_leaders, strays
from quorumshift.servers.declared.metrics import is_metrics_page, read_node_count
from quorumshift.servers.declared.shards import HAS_NO_ONLY_COPY
from quorumshift.servers.mapping import PLACEHOLDER, filled, request_of

_SECONDS = 3.0
"""For one request. No step is done on an observation that took much longer."""
_LONGEST_REASON = 160
_UNTRUSTED = (
    '. Check "ca" in raft.secret, and raft.tls_name (wildcards such as *.example.com are allowed)'
)
_MISTAKES = {
    **dict.fromkeys(range(300, 400), "a redirect (not followed, so use the target path instead)"),
    **dict.fromkeys((401, 403), "access denied (check the user or token in raft.secret)"),
    **dict.fromkeys((404, 405), "unknown path or method (check the request and raft.port)"),
}


class Answer(NamedTuple):
    """``text``: the request, and what came back. ``came``: the node has answered at all.
    ``usable``: with a yes or a no. ``value``: what was read. ``late``: the request was sent, and
    its answer did not come in time. ``fails``: its status is no success."""

    yes: bool
    text: str
    came: bool = True
    usable: bool = True
    value: Any = None
    late: bool = False
    fails: bool = False


class _Said(NamedTuple):
    report: MemberStatus
    members: Any = None


@dataclass(slots=True)
class DeclaredNodes:
    """Implements ``ports.RaftControl`` and ``ports.raft.Ready``. A node's id is its address."""

    table: Declaration
    port: int
    access: Access
    dialect: Capabilities

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Ask all tasks at once."""
        return self._view({task.address: task for task in tasks})

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """The same where ECS is not known, so no container counts as healthy."""
        return self._view({at: Task("", at, Colour.BLUE, ready=True) for at in addresses})

    def _view(self, tasks: Mapping[str, Task]) -> RaftView:
        if self.table.calls:
            self.access.refresh()
        # Only an old node is released. Once none is left, the deployment's end needs the answers.
        old = [at for at, task in tasks.items() if task.colour is Colour.BLUE] or [*tasks]
        every = [*tasks.values()]
        found = in_parallel(lambda at: self._report(tasks[at], every, may_stop=at in old), [*tasks])
        said = {one.report.raft_id: one for one in found if isinstance(one, _Said)}
        if tasks and not said:
            return RaftView((), MemberListSource.UNKNOWN, {}, tuple(map(str, found)))
        reports = {at: one.report for at, one in said.items()}
        answers = {at: one.members for at, one in said.items() if one.members is not None}
        locked = [at for at in tasks if tasks[at].locked_until]
        outside = strays(answers, locked)
        if self.table.server in SINGLE_LEADER:
            outside |= rival_leaders([at for at in reports if reports[at].leader], locked)
        for at, why in outside.items():
            reports[at] = MemberStatus(at, 0, None, 0, 0, unhealthy_reason=why)
        members = tuple(RaftMember(at, at, RaftRole.VOTER) for at in tasks)
        return RaftView(members, MemberListSource.DECLARED, reports)

    def _report(self, task: Task, every: Sequence[Task], *, may_stop: bool) -> _Said | str:
        """Returns why there is none, as a sentence."""
        table, address = self.table, task.address
        ready = self.ask("ready", address)
        if not ready.came:
            return f"{address}: {ready.text}."
        if not _lacks(table.ready_container, task):
            ready = _by_container(table.ready_container, task) or ready
        elif not task.ready:
            ready = Answer(False, "ECS does not report the task as healthy")
        if ready.yes and not task.locked_until:
            ready = self.ask("caught_up", address)
        if ready.yes and table.members:
            ready = self.read("members", address)
        if not ready.yes:
            return _Said(
                MemberStatus(address, 0, None, 0, 0, unhealthy_reason=f"is not ready: {ready.text}")
            )
        leader = self.ask("leader", address)
        leads = leader.yes if table.leader else table.leader_container in task.healthy
        report = MemberStatus(address, 0, address if leads else None, 0, 0)
        if may_stop:
            report = self._before_release(report, task, every)
        if table.handover and not leader.came:  # it would be stopped without a handover
            report = replace(report, needed=f"may be the leader: {leader.text}")
        return _Said(report, ready.value if table.members else None)

    def _before_release(
        self, report: MemberStatus, task: Task, every: Sequence[Task]
    ) -> MemberStatus:
        if move := task.explain_data_move():
            copies = self._get("spare", task.address, HttpCheck.parse(HAS_NO_ONLY_COPY))
            if not copies.yes:
                needed = f"is not safe to stop: {move}, and {copies.text}"
                return replace(report, needed=needed, loses_data=True)
        spare = self._spare_by_container(task, every) or self.ask("spare", task.address)
        drained = self.ask("drained", task.address)
        undrained = "" if drained.yes else f"is not drained yet: {drained.text}"
        return replace(
            report,
            needed="" if spare.yes else f"is not safe to stop: {spare.text}",
            undrained="is still the leader" if self.table.handover and report.leader else undrained,
        )

    def _spare_by_container(self, task: Task, every: Sequence[Task]) -> Answer | None:
        """The no of the container ``spare``. For a task that has neither this one nor ``ready``,
        the tasks that have it speak: nothing else would show that an old node is behind."""
        name = self.table.spare_container
        if name in task.containers:
            return _by_container(name, task)
        for other in every if _lacks(self.table.ready_container, task) else ():
            if name in other.containers and (refusal := _by_container(name, other)):
                return refusal._replace(text=f"{refusal.text} on {other.address}")
        return None

    def ask(self, name: str, address: str, path: str = "") -> Answer:
        """Ask one of ``QUESTIONS``, up to its first no. No answer means no, and no question means
        yes. ``path``: instead of its own."""
        texts = []
        for line in getattr(self.table, name).splitlines():
            question = HttpCheck.parse(line)
            answer = self._get(name, address, question._replace(path=path or question.path))
            if not answer.yes:
                return answer
            texts.append(answer.text)
        return Answer(True, "; ".join(texts))

    def read(self, name: str, address: str) -> Answer:
        """Ask for one of ``VALUES``. It says yes if there is one."""
        return self._get(name, address, HttpCheck.of_value(getattr(self.table, name)))

    def _get(self, name: str, address: str, question: HttpCheck) -> Answer:
        if isinstance(own := self._own(address, str(question)), Answer):
            return own
        answer, status, body = self._call("GET", address, filled(question.path, own))
        if not (answer.usable and question.reads_json):
            return answer._replace(yes=answer.usable and str(status) in question.values)
        fails = answer.fails
        try:
            if name == "members" and question.expression and is_metrics_page(body):
                value = read_node_count(body, question.expression)
            else:
                value = question.value_in(_json(body), f"raft.declared.{name}", own)
        except ValueError as error:
            return answer if fails else Answer(False, f"{answer.text}, but {error}", usable=False)
        yes, found = (True, "") if name in VALUES else question.meaning(value, own)
        return answer._replace(
            yes=yes and not fails, text=answer.text + self._masked(found), value=value
        )

    def _own(self, address: str, text: str) -> dict[str, str] | Answer:
        """The values for the placeholders in a text, or why there are none."""
        own = {"address": endpoint(address)[0]}
        if "{id}" not in text:
            return own
        if not (answer := self.read("id", address)).yes:
            return answer
        if not re.fullmatch(r"[\w.@:-]{1,255}", str(answer.value)):
            return Answer(
                False,
                f"{answer.text}, but raft.declared.id did not select a valid node ID",
                usable=False,
            )
        return own | {"id": str(answer.value)}

    def _masked(self, text: str) -> str:
        """A stranger may echo our credentials."""
        for secret in (one for known in self.access.known.logins for one in _secrets(known)):
            text = text.replace(secret, "***")
        return text

    def send(self, name: str, address: str) -> Answer:
        """Send one of ``CHANGES``, unless its condition says no."""
        condition = self.ask(f"{name}_if", address) if name != "handover" else Answer(True, "")
        if not condition.yes:
            left_out = condition.usable and not condition.fails
            text = f"skipped because {condition.text}" if left_out else condition.text
            return condition._replace(yes=left_out, text=text)
        if isinstance(own := self._own(address, text := getattr(self.table, name)), Answer):
            return own
        method, path, body = request_of(text, own)
        answer, status, reply = self._call(method, address, path, body)
        if status == HTTPStatus.PRECONDITION_FAILED:  # as Patroni says why nobody can take over
            reason = self._masked(reply.decode(errors="replace"))[:_LONGEST_REASON]
            answer = answer._replace(text=f"{answer.text} with {reason!r}")
        return answer._replace(yes=answer.usable and not answer.fails)

    def _call(
        self, method: str, address: str, path: str, body: Mapping[str, Any] | None = None
    ) -> tuple[Answer, int, bytes]:
        try:
            with request(
                address, self.port, path, body or {}, _SECONDS, self._security, method
            ) as got:
                status, text = got.status, got.read(MOST_BYTES)
                is_page = "html" in got.getheader("Content-Type", "").lower()
        except CallFailed as error:
            said = f"{method} {path}: {error}{_UNTRUSTED * isinstance(error, Untrusted)}"
            late = isinstance(error, TimedOut)
            return Answer(False, said, came=False, usable=False, late=late), 0, b""
        mistake = _MISTAKES.get(status, "")
        if status == HTTPStatus.OK and is_page and text.lstrip().startswith(b"<"):
            mistake = "an HTML page that may be a login form (use an API path instead)"
        said = f"{method} {path} returned {status}{mistake and f', {mistake}'}"
        return Answer(False, said, usable=not mistake, fails=status not in SUCCESS), status, text

    @property
    def _security(self) -> Security:
        security, known = self.access.security, self.access.known
        if known.token and self.table.token_header:
            token, *old = (one.token for one in known.logins)
            security = replace(security, header=self.table.token_header)
        elif known.username and not known.token:
            token, *old = (f"Basic {_basic(one)}" for one in known.logins)
        else:
            return security
        return replace(security, token=token, old_token="".join(old))

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Prepare the node that stops next. A handover may take longer than we wait."""
        self.access.refresh()
        leads = self.table.handover and self.ask("leader", raft_id).yes
        if leads and not ((answer := self.send("handover", raft_id)).yes or answer.late):
            raise _error("handover", answer)
        if self.table.drain:
            self._change("drain", [raft_id])

    def done(self, via: Sequence[str]) -> None:
        """Send ``done`` to every node that answers, if it names one; else to one of them."""
        self.access.refresh()
        each = PLACEHOLDER.search(self.table.done)
        for some in ([one] for one in via) if each else [via]:
            self._change("done", some)

    def _change(self, name: str, addresses: Sequence[str]) -> None:
        answer = Answer(False, "no node responded", came=False)
        for address in addresses:
            if (answer := self.send(name, address)).yes:
                return
        raise _error(name, answer)

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise ChangeRefused("membership changes are not supported for a declared server")

    admit = promote = transfer = remove = _refuse


def _lacks(name: str, task: Task) -> bool:
    """Whether a task is from before this container was added. ECS's health then stands in for
    ``ready``, so that the task can be replaced. A new such revision is refused (``judge_task``)."""
    return bool(name and task.containers) and name not in task.containers


def _by_container(name: str, task: Task) -> Answer | None:
    """The no of a container's health check."""
    if not name or name in task.healthy:
        return None
    return Answer(False, f"ECS does not report the {name} container as healthy")


def _error(name: str, answer: Answer) -> Exception:
    error = ChangeRefused if answer.came and not answer.usable else Transient
    return error(f"raft.declared.{name}: {answer.text}")


def _basic(known: NodeCredentials) -> str:
    return base64.b64encode(f"{known.username}:{known.password}".encode()).decode()


def _secrets(known: NodeCredentials) -> tuple[str, ...]:
    return tuple(filter(None, (known.token, known.username and _basic(known), known.password)))


def _json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError):
        size = f"over {MOST_BYTES:,} bytes" if len(body) >= MOST_BYTES else "not valid JSON"
        raise ValueError(f"the response is {size}") from None
