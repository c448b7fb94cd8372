"""``quorumshift raft check`` for a declaration: each request, and what was made of its answer."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift.config.reading import load_raft
from quorumshift.doctor.checks import Checklist, Group
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.declared.config import PAGE, QUESTIONS, Declaration
from quorumshift.servers.declared.control import Answer, DeclaredNodes
from quorumshift.servers.declared.members import strays

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.domain.cluster.policy import Capabilities
    from quorumshift.probe.nodes import Nodes

_NO_PATH = "/quorumshift-no-such-path"
_MEANINGS = {
    "ready": ("not ready", "ready"),
    "spare": ("it must not stop now", "it may stop"),
    "leader": ("it does not lead", "it leads"),
    "drain_if": ("drain would be left out", "drain would be sent"),
    "drained": ("a drain has work to do", "a drain would be over"),
    "done_if": ("done would be left out", "done would be sent"),
}
_MUST_SAY_YES = ("ready", "spare")


def try_declaration(
    options: Namespace, nodes: Nodes, access: Access, dialect: Capabilities
) -> list[Group]:
    """Return a group for each node. Raises ``InvalidRequest`` and ``InvalidConfiguration``."""
    file = options.api or Path("quorumshift.toml")
    table = load_raft(file).options
    if not isinstance(table, Declaration):
        raise InvalidRequest(f"{file} has no [raft.declared]; name the file with --api ({PAGE})")
    if options.spare:
        raise InvalidRequest("a declared server admits no node; leave --spare out")
    client = DeclaredNodes(table, nodes.port, access, dialect)
    read = {at: client.read("members", at) for at in nodes.addresses if table.members}
    outside = strays({at: one.value for at, one in read.items() if one.yes}, ())
    groups = [_ask(client, at, read.get(at), outside.get(at, "")) for at in nodes.addresses]
    return [*groups, _send(client, nodes.addresses[0], change=options.change)]


def _ask(client: DeclaredNodes, address: str, members: Answer | None, stray: str) -> Group:
    checks = Checklist(address)
    for name in (one for one in QUESTIONS if one in client.table.calls):
        answer = client.ask(name, address)
        seen = f"{answer.text}: {_MEANINGS[name][answer.yes]}"
        if not answer.usable:
            checks.fail(name, answer.text, f"correct raft.declared.{name}, or the URL ({PAGE})")
        elif name == "ready" and answer.yes and client.ask(name, address, _NO_PATH).yes:
            checks.warn(name, f"{seen}, but so is {_NO_PATH}", "name a path that can say no")
        else:
            fix = f"wait until it is, or correct raft.declared.{name}"
            checks.require(answer.yes or name not in _MUST_SAY_YES, name, seen, fix)
    if members:
        seen = f"{members.text}: it {stray or 'is in the cluster'}" if members.yes else members.text
        fix = "give it the peers of the others, or correct raft.declared.members"
        checks.require(members.yes and not stray, "members", seen, fix)
    for name in ("ready_container", "spare_container"):
        if getattr(client.table, name):
            checks.skip("only ECS knows it: run `quorumshift doctor`", name)
    return checks.group()


def _send(client: DeclaredNodes, address: str, *, change: bool) -> Group:
    checks = Checklist("requests")
    if client.table.handover:
        checks.skip("it would move the leadership", "handover")
    for name in ("drain", "done"):
        if name not in client.table.calls:
            checks.skip("it is not declared", name)
        elif change:
            answer = client.send(name, address)
            checks.require(answer.yes, name, answer.text, f"correct raft.declared.{name}")
        else:
            checks.skip("it is only sent with --change", name)
    return checks.group()
