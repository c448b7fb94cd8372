"""``quorumshift raft check`` for a declaration: each request, and what was made of its answer."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift.config.reading import load_raft
from quorumshift.doctor.checks import Checklist, Group
from quorumshift.domain.errors import InvalidRequest
from quorumshift.servers.declared.config import CHANGES, PAGE, QUESTIONS, Declaration
from quorumshift.servers.declared.control import DeclaredNodes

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
}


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
    groups = [_ask(client, address) for address in nodes.addresses]
    return [*groups, _send(client, nodes.addresses[0], change=options.change)]


def _ask(client: DeclaredNodes, address: str) -> Group:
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
            checks.require(answer.yes or name == "leader", name, seen, fix)
    if client.table.ready_container:
        checks.skip("only ECS knows it: run `quorumshift doctor`", "ready_container")
    return checks.group()


def _send(client: DeclaredNodes, address: str, *, change: bool) -> Group:
    checks = Checklist("requests")
    for name in CHANGES:
        if name not in client.table.calls:
            checks.skip("it is not declared", name)
        elif change:
            answer = client.send(name, address)
            checks.require(answer.yes, name, answer.text, f"correct raft.declared.{name}")
        else:
            checks.skip("it is only sent with --change", name)
    return checks.group()
