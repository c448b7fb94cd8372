"""Runs the checks in ``[raft.declared]`` against the nodes, and sends its requests.

A *check*, such as ``ready`` or ``spare`` (safe to stop), passes or fails. A *query* (``id`` or
``members``) returns a value. A *request* (``handover``, ``drain`` or ``done``) changes the server.

``Colour.BLUE`` marks an old task, even in a rolling deployment.
"""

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
from quorumshift.servers.mapping import PLACEHOLDER, fill_path, parse_request_template
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.config import QUERY_KEYS, Declaration
from quorumshift_guard.servers.declared.http_checks import HttpCheck
from quorumshift_guard.servers.declared.members import (
    SINGLE_LEADER,
    find_rival_leaders,
    find_stray_nodes,
    parse_cluster_id,
)
from quorumshift_guard.servers.declared.metrics import is_metrics_page, read_node_count
from quorumshift_guard.servers.declared.shards import HAS_NO_ONLY_COPY

_REQUEST_TIMEOUT_SECONDS = 3.0
"""Kept short, because the guard doesn't act on an observation that took much longer."""
_MAX_REASON_CHARS = 160
_UNTRUSTED_CERTIFICATE_ADVICE = (
    '. Check "ca" in raft.secret, and raft.tls_name (wildcards such as *.example.com are allowed)'
)
_MISCONFIGURATION_BY_STATUS = {
    **dict.fromkeys(range(300, 400), "a redirect (not followed, so use the target path instead)"),
    **dict.fromkeys((401, 403), "access denied (check the user or token in raft.secret)"),
    **dict.fromkeys((404, 405), "unknown path or method (check the request and raft.port)"),
}


class CallResult(NamedTuple):
    """The result of a check, query or request.

    ``passed``: the check passed, the query found a value, or the request succeeded.
    ``text``: describes the request and its response.
    ``responded``: the node sent a response.
    ``usable``: the response is a real pass or failure, rather than a sign of misconfiguration.
    ``value``: the value selected from the response.
    ``timed_out``: the request was sent, but no response arrived in time.
    ``has_error_status``: the HTTP status wasn't a success.
    """

    passed: bool
    text: str
    responded: bool = True
    usable: bool = True
    value: Any = None
    timed_out: bool = False
    has_error_status: bool = False


class _NodeResult(NamedTuple):
    """A node's status, and the result of its ``members`` query, if any."""

    report: MemberStatus
    members: Any = None


@dataclass(slots=True)
class DeclaredNodes:
    """Implements ``ports.RaftControl`` and ``ports.raft.Ready``. A node's id is its address."""

    abilities = KIND.abilities
    table: Declaration
    port: int
    access: Access
    dialect: Capabilities

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Check all tasks in parallel, using both HTTP checks and ECS container health."""
        return self._build_view({task.address: task for task in tasks})

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Check the nodes without any data from ECS, so no container counts as healthy."""
        return self._build_view(
            {
                address: Task(arn="", address=address, colour=Colour.BLUE, ready=True)
                for address in addresses
            }
        )

    def _build_view(self, tasks: Mapping[str, Task]) -> RaftView:
        """Check the tasks (keyed by address) in parallel, and build a view in which each is a
        voter.

        A node that appears to be outside the cluster is reported as unhealthy.
        """
        if self.table.calls:  # container health checks alone need no credentials
            self.access.refresh()
        # Only old nodes are released, so only they need the safe-to-stop checks. Once none is left,
        # all nodes are checked, because the results are needed to finish the deployment.
        stop_candidates = [
            address for address, task in tasks.items() if task.colour is Colour.BLUE
        ] or [*tasks]
        all_tasks = [*tasks.values()]
        results = in_parallel(
            lambda address: self._check_node(
                tasks[address], all_tasks, may_stop=address in stop_candidates
            ),
            [*tasks],
        )
        responding = {
            result.report.raft_id: result for result in results if isinstance(result, _NodeResult)
        }
        if tasks and not responding:
            return RaftView(
                (), MemberListSource.UNKNOWN, reports={}, unknown=tuple(map(str, results))
            )
        reports = {address: result.report for address, result in responding.items()}
        member_lists = {
            address: result.members
            for address, result in responding.items()
            if result.members is not None
        }
        locked = [address for address in tasks if tasks[address].locked_until]
        stray_nodes = find_stray_nodes(member_lists, locked)
        if self.table.server in SINGLE_LEADER:
            stray_nodes |= find_rival_leaders(
                [address for address in reports if reports[address].leader], locked
            )
        for address, reason in stray_nodes.items():
            reports[address] = MemberStatus(
                address, term=0, leader=None, last_index=0, applied_index=0, unhealthy_reason=reason
            )
        for address, answer in member_lists.items():
            cluster_id = self._mask_secrets(parse_cluster_id(answer))[:_MAX_REASON_CHARS]
            reports[address] = replace(reports[address], cluster=cluster_id)
        members = tuple(RaftMember(address, address, RaftRole.VOTER) for address in tasks)
        return RaftView(members, MemberListSource.DECLARED, reports)

    def _check_node(
        self, task: Task, all_tasks: Sequence[Task], *, may_stop: bool
    ) -> _NodeResult | str:
        """Check whether a node is ready, whether it leads and, with ``may_stop``, whether it's safe
        to stop. If the node doesn't respond, return an error message instead.

        Declared servers report no term or log indexes, so those are 0 in the status.
        """
        table = self.table
        address = task.address
        ready = self.run_checks("ready", address)
        if not ready.responded:
            return f"{address}: {ready.text}."
        if not _lacks_container(table.ready_container, task):
            ready = _find_container_failure(table.ready_container, task) or ready
        elif not task.ready:
            ready = CallResult(False, "ECS does not report the task as healthy")
        # `caught_up` is only for replacements: old, locked nodes can fail it during an upgrade.
        if ready.passed and not task.locked_until:
            ready = self.run_checks("caught_up", address)
        if ready.passed and table.members:
            ready = self.run_query("members", address)
        if not ready.passed:
            return _NodeResult(
                MemberStatus(
                    address,
                    term=0,
                    leader=None,
                    last_index=0,
                    applied_index=0,
                    unhealthy_reason=f"is not ready: {ready.text}",
                )
            )
        leader = self.run_checks("leader", address)
        is_leader = leader.passed if table.leader else table.leader_container in task.healthy
        report = MemberStatus(
            address, term=0, leader=address if is_leader else None, last_index=0, applied_index=0
        )
        if may_stop:
            report = self._add_release_blockers(report, task, all_tasks)
        if table.handover and not leader.responded:  # it would be stopped without a handover
            report = replace(report, needed=f"may be the leader: {leader.text}")
        return _NodeResult(report, ready.value if table.members else None)

    def _add_release_blockers(
        self, report: MemberStatus, task: Task, all_tasks: Sequence[Task]
    ) -> MemberStatus:
        """Add any reasons to keep the node locked: ``needed`` if the cluster can't spare the node,
        and ``undrained`` if it has yet to drain or step down.

        If the replacement wouldn't find the node's data, the node also mustn't hold a shard's only
        copy.
        """
        if data_move := task.explain_data_move():
            replica_check = self._fetch_and_evaluate(
                "spare", task.address, HttpCheck.parse(HAS_NO_ONLY_COPY)
            )
            if not replica_check.passed:
                needed = f"is not safe to stop: {data_move}, and {replica_check.text}"
                return replace(report, needed=needed, loses_data=True)
        spare = self._find_spare_container_failure(task, all_tasks) or self.run_checks(
            "spare", task.address
        )
        drained = self.run_checks("drained", task.address)
        undrained = "" if drained.passed else f"is not drained yet: {drained.text}"
        return replace(
            report,
            needed="" if spare.passed else f"is not safe to stop: {spare.text}",
            undrained="is still the leader" if self.table.handover and report.leader else undrained,
        )

    def _find_spare_container_failure(
        self, task: Task, all_tasks: Sequence[Task]
    ) -> CallResult | None:
        """Return a failure if the task's ``spare`` container isn't healthy, or else ``None``.

        If the task has neither a ``spare`` nor a ``ready`` container, use the other tasks'
        ``spare`` containers, because nothing else would reveal that an old node is behind.
        """
        name = self.table.spare_container
        if name in task.containers:
            return _find_container_failure(name, task)
        if not _lacks_container(self.table.ready_container, task):
            return None
        for other in all_tasks:
            if name in other.containers and (failure := _find_container_failure(name, other)):
                return failure._replace(text=f"{failure.text} on {other.address}")
        return None

    def run_checks(self, name: str, address: str, path: str = "") -> CallResult:
        """Run the checks in the key ``name`` on one node, and stop at the first failure.

        A key without checks passes, and a node that doesn't respond fails. If set, ``path``
        overrides each check's path.
        """
        texts = []
        for line in getattr(self.table, name).splitlines():
            check = HttpCheck.parse(line)
            result = self._fetch_and_evaluate(
                name, address, check._replace(path=path or check.path)
            )
            if not result.passed:
                return result
            texts.append(result.text)
        return CallResult(True, "; ".join(texts))

    def run_query(self, name: str, address: str) -> CallResult:
        """Run the ``id`` or ``members`` query on one node. The result passes if it has a value."""
        return self._fetch_and_evaluate(
            name, address, HttpCheck.parse_query(getattr(self.table, name))
        )

    def _fetch_and_evaluate(self, name: str, address: str, check: HttpCheck) -> CallResult:
        """Send the GET request for one check or query of the key ``name``, and evaluate the
        response's status or body. A check that reads the body also needs a successful status."""
        placeholders = self._resolve_placeholders(address, str(check))
        if isinstance(placeholders, CallResult):
            return placeholders
        result, status, body = self._send_http("GET", address, fill_path(check.path, placeholders))
        if not (result.usable and check.reads_json):
            return result._replace(passed=result.usable and str(status) in check.values)
        has_error_status = result.has_error_status
        try:
            if name == "members" and check.expression and is_metrics_page(body):
                value = read_node_count(body, check.expression)
            else:
                value = check.select_value(_parse_json(body), f"raft.declared.{name}", placeholders)
        except ValueError as error:
            if has_error_status:
                return result
            return CallResult(False, f"{result.text}, but {error}", usable=False)
        passed, detail = (
            (True, "") if name in QUERY_KEYS else check.evaluate_value(value, placeholders)
        )
        return result._replace(
            passed=passed and not has_error_status,
            text=result.text + self._mask_secrets(detail),
            value=value,
        )

    def _resolve_placeholders(self, address: str, text: str) -> dict[str, str] | CallResult:
        """Return the node's values for ``{address}`` and, if ``text`` uses it, ``{id}``. Return a
        failed result instead if the node's ID can't be fetched."""
        placeholders = {"address": endpoint(address)[0]}
        if "{id}" not in text:
            return placeholders
        if not (result := self.run_query("id", address)).passed:
            return result
        if not re.fullmatch(r"[\w.@:-]{1,255}", str(result.value)):
            return CallResult(
                False,
                f"{result.text}, but raft.declared.id did not select a valid node ID",
                usable=False,
            )
        return placeholders | {"id": str(result.value)}

    def _mask_secrets(self, text: str) -> str:
        """Hide our credentials in response text, because an unknown server may echo them."""
        for credentials in self.access.known.logins:
            for secret in _list_secret_strings(credentials):
                text = text.replace(secret, "***")
        return text

    def send(self, name: str, address: str) -> CallResult:
        """Send the ``handover``, ``drain`` or ``done`` request to one node.

        The request isn't sent if its ``drain_if`` or ``done_if`` check fails. That counts as a
        success, unless the check itself got an unusable response or an error status.
        """
        condition = (
            self.run_checks(f"{name}_if", address) if name != "handover" else CallResult(True, "")
        )
        if not condition.passed:
            is_skipped = condition.usable and not condition.has_error_status
            text = f"skipped because {condition.text}" if is_skipped else condition.text
            return condition._replace(passed=is_skipped, text=text)
        template = getattr(self.table, name)
        placeholders = self._resolve_placeholders(address, template)
        if isinstance(placeholders, CallResult):
            return placeholders
        method, path, body = parse_request_template(template, placeholders)
        result, status, reply = self._send_http(method, address, path, body)
        if status == HTTPStatus.PRECONDITION_FAILED:  # Patroni's body says why no node can lead
            reason = self._mask_secrets(reply.decode(errors="replace"))[:_MAX_REASON_CHARS]
            result = result._replace(text=f"{result.text} with {reason!r}")
        return result._replace(passed=result.usable and not result.has_error_status)

    def _send_http(
        self, method: str, address: str, path: str, body: Mapping[str, Any] | None = None
    ) -> tuple[CallResult, int, bytes]:
        """Send one HTTP request, and return a result, the status (0 without a response) and the
        body.

        The result is never marked as passed, because the caller decides that.
        """
        try:
            with request(
                address,
                self.port,
                path,
                body or {},
                _REQUEST_TIMEOUT_SECONDS,
                self._security,
                method,
            ) as response:
                status, text = response.status, response.read(MOST_BYTES)
                is_html = "html" in response.getheader("Content-Type", "").lower()
        except CallFailed as error:
            description = f"{method} {path}: {error}"
            if isinstance(error, Untrusted):
                description += _UNTRUSTED_CERTIFICATE_ADVICE
            timed_out = isinstance(error, TimedOut)
            return (
                CallResult(False, description, responded=False, usable=False, timed_out=timed_out),
                0,
                b"",
            )
        misconfiguration = _MISCONFIGURATION_BY_STATUS.get(status, "")
        if status == HTTPStatus.OK and is_html and text.lstrip().startswith(b"<"):
            misconfiguration = "an HTML page that may be a login form (use an API path instead)"
        description = f"{method} {path} returned {status}"
        if misconfiguration:
            description += f", {misconfiguration}"
        result = CallResult(
            False, description, usable=not misconfiguration, has_error_status=status not in SUCCESS
        )
        return result, status, text

    @property
    def _security(self) -> Security:
        """The connection's security settings, adapted for a custom token header or basic
        authentication.

        ``logins`` holds the current credentials, followed by the previous ones if there are any.
        """
        security = self.access.security
        credentials = self.access.known
        if credentials.token and self.table.token_header:
            token, *old_tokens = (login.token for login in credentials.logins)
            security = replace(security, header=self.table.token_header)
        elif credentials.username and not credentials.token:
            token, *old_tokens = (
                f"Basic {_encode_basic_auth(login)}" for login in credentials.logins
            )
        else:
            return security
        return replace(security, token=token, old_token="".join(old_tokens))

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Prepare a node to stop: ask it to step down if it leads, then send the ``drain`` request.

        A ``handover`` that times out isn't an error, since it may take longer than our timeout.
        """
        self.access.refresh()
        if self.table.handover and self.run_checks("leader", raft_id).passed:
            result = self.send("handover", raft_id)
            if not (result.passed or result.timed_out):
                raise _build_request_error("handover", result)
        if self.table.drain:
            self._send_until_accepted("drain", [raft_id])

    def done(self, via: Sequence[str]) -> None:
        """Undo the drain. If the ``done`` request has a placeholder, send it to every node in
        ``via``. Otherwise, one node accepting it is enough."""
        self.access.refresh()
        if PLACEHOLDER.search(self.table.done):
            for address in via:
                self._send_until_accepted("done", [address])
        else:
            self._send_until_accepted("done", via)

    def _send_until_accepted(self, name: str, addresses: Sequence[str]) -> None:
        """Send a request to each address until one accepts it. If none does, raise the last
        failure."""
        result = CallResult(False, "no node responded", responded=False)
        for address in addresses:
            if (result := self.send(name, address)).passed:
                return
        raise _build_request_error(name, result)

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise ChangeRefused("membership changes are not supported for a declared server")

    admit = promote = transfer = remove = _refuse


def _lacks_container(name: str, task: Task) -> bool:
    """Whether the task is known to lack the named container, because it predates that container.

    The task's ECS health then stands in for ``ready``, so that the task can be replaced.
    ``check_task_definition`` rejects a new revision without the container.
    """
    return bool(name and task.containers) and name not in task.containers


def _find_container_failure(name: str, task: Task) -> CallResult | None:
    """Return a failure if a container is named and ECS doesn't report it as healthy."""
    if not name or name in task.healthy:
        return None
    return CallResult(False, f"ECS does not report the {name} container as healthy")


def _build_request_error(name: str, result: CallResult) -> Exception:
    """Build ``ChangeRefused`` if the response suggests misconfiguration, or else ``Transient``."""
    error_class = ChangeRefused if result.responded and not result.usable else Transient
    return error_class(f"raft.declared.{name}: {result.text}")


def _encode_basic_auth(credentials: NodeCredentials) -> str:
    return base64.b64encode(f"{credentials.username}:{credentials.password}".encode()).decode()


def _list_secret_strings(credentials: NodeCredentials) -> tuple[str, ...]:
    basic_auth = _encode_basic_auth(credentials) if credentials.username else ""
    return tuple(filter(None, (credentials.token, basic_auth, credentials.password)))


def _parse_json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except ValueError, RecursionError:
        problem = f"over {MOST_BYTES:,} bytes" if len(body) >= MOST_BYTES else "not valid JSON"
        raise ValueError(f"the response is {problem}") from None
