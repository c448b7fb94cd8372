"""Checks a declaration. ``doctor`` judges its containers, and prints those that are missing.
``raft check`` shows each request, and what was made of its answer."""

from __future__ import annotations

import json
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift.config.choices import SERVERS
from quorumshift.config.reading import load_raft
from quorumshift.doctor.checks import Checklist, Group, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.liveness import ONLY_ALIVE, is_liveness_command, is_liveness_path
from quorumshift.doctor.preset_fit import Configured, mismatches
from quorumshift.doctor.preset_limits import EXPERIMENTAL, limits_of_preset
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.service import read_definition
from quorumshift.doctor.sidecars import UNWRITTEN, Recipe, Sidecars
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list
from quorumshift.servers.declared.config import PAGE, QUESTIONS, Declaration
from quorumshift.servers.declared.control import Answer, DeclaredNodes
from quorumshift.servers.declared.http_checks import HttpCheck
from quorumshift.servers.declared.members import SINGLE_LEADER, rival_leaders, strays
from quorumshift.servers.declared.only_copy import BROKEN_EXPRESSION, find_broken_keys, rewrite_key
from quorumshift.servers.declared.upgrades import why_spare_is_outdated

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.domain.cluster.policy import Capabilities
    from quorumshift.probe.nodes import Nodes

_NO_PATH = "/quorumshift-no-such-path"
_MEANINGS = {
    "ready": ("not ready", "ready"),
    "caught_up": ("not caught up", "caught up"),
    "spare": ("not safe to stop", "safe to stop"),
    "leader": ("not the leader", "leader"),
    "drain_if": ("the drain request would be skipped", "the drain request would be sent"),
    "drained": ("not drained", "drained"),
    "done_if": ("the done request would be skipped", "the done request would be sent"),
}
_MUST_SAY_YES = ("ready", "caught_up", "spare")


@check("deployment")
def check_containers(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Print the declared containers that the task definition lacks, or that are outdated."""
    raft = expected.raft
    definition = facts[read_definition].value
    deployed = definition.deployed(expected) if definition else None
    if not (definition and deployed):
        return
    checked = {container.name for container in definition.containers if container.health_command}
    missing = {key: name for key, name in raft.options.containers.items() if name not in checked}
    problem = f"the task definition is missing these sidecars: {', '.join(missing.values())}"
    action = "once the guard is installed, add them to each task definition, and deploy"
    if not missing:
        name = raft.options.spare_container
        scripts = (
            f"{c.command} {c.health_command}" for c in definition.containers if c.name == name
        )
        if not (defect := why_spare_is_outdated(raft.options.server, " ".join(scripts))):
            return
        missing = {"spare": name}
        problem = f"the {name} container is outdated: {defect}"
        action = "replace it in each task definition, and deploy"
    recipe = recipe_of(raft.options.server)
    server = definition.running_raft([raft.port], "") or deployed
    sidecars = Sidecars(recipe, raft, expected.service.desired_count, definition, server)
    fix = [action, recipe.note]
    if any(getattr(recipe, question) == UNWRITTEN for question in missing):
        fix.append(
            f"Replace {UNWRITTEN} with a command that exits with 0 when the check passes ({PAGE})"
        )
    if sidecars.withheld:
        fix.append(f"Pass the server's password to each container as {and_list(sidecars.withheld)}")
    checks.warn(
        "containers",
        problem,
        ". ".join(filter(None, fix)),
        tuple(json.dumps(sidecars.container(key, name)) for key, name in missing.items()),
    )


@check("deployment")
def check_preset(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Report what the preset can't verify, and server settings that it doesn't fit."""
    raft, table = expected.raft, expected.raft.options
    _flag_broken_checks(checks, table, expected.redeploy)
    if table.server in EXPERIMENTAL:
        fix = "try a deployment and a rollback in staging first"
        if table.server in SERVERS:
            fix += f", or switch to the built-in support (`quorumshift manual {table.server}`)"
        checks.warn(
            "experimental preset",
            f"the {table.server} preset is experimental, and has not been tested against a real "
            "server",
            fix,
        )
    if limits := limits_of_preset(table.server):
        checks.warn("preset limits", limits, "see `quorumshift manual any-server#presets`")
    if definition := facts[read_definition].value:
        keys = Configured(
            table.server,
            raft.port,
            raft.peer_port,
            table.ready,
            raft.tls,
            raft.stabilisation_seconds,
            table.members,
        )
        for mismatch in mismatches(keys, definition.containers):
            checks.warn(*mismatch)


def _flag_broken_checks(checks: Checklist, table: Declaration, next_step: str) -> None:
    if keys := find_broken_keys(table):
        checks.fail(
            "only copy of a shard",
            f"the expression {BROKEN_EXPRESSION} never matches, so the guard can stop a node that "
            "holds a shard's only copy. Without a persistent volume, that shard's data is lost",
            f"before your next deployment, replace {and_list(keys)} under [raft.declared] with the "
            f"text below, then {next_step}",
            configuration=tuple(line for key in keys for line in rewrite_key(table, key)),
        )


def recipe_of(server: str) -> Recipe:
    """Return how containers ask a preset's server. For any other, the commands are left open."""
    text = Path(__file__).with_name("containers.toml").read_text(encoding="utf-8")
    recipes = (Recipe(**keys) for keys in tomllib.loads(text)["recipe"])
    return next((recipe for recipe in recipes if server in recipe.servers), Recipe())


@check("deployment")
def check_readiness(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that ``ready`` asks for more than a sign of life. A path's name is only a hint."""
    table: Declaration = expected.raft.options
    definition = facts[read_definition].value
    questions = [HttpCheck.parse(line) for line in table.ready.splitlines()]
    if any(question.reads_json or not is_liveness_path(question.path) for question in questions):
        return
    fix = f"use a check that fails until the node has caught up ({PAGE})"
    if not table.ready_container:
        checks.warn("readiness", f"{questions[0].path} probably {ONLY_ALIVE}", fix)
    for container in definition.containers if definition else ():
        is_asked = container.name == table.ready_container
        if is_asked and is_liveness_command(container.health_command):
            checks.fail("readiness", f"the health check of {container.name} {ONLY_ALIVE}", fix)


def try_declaration(
    options: Namespace, nodes: Nodes, access: Access, dialect: Capabilities
) -> list[Group]:
    """Return a group for each node. Raises ``InvalidRequest`` and ``InvalidConfiguration``."""
    file = options.api or Path("quorumshift.toml")
    table = load_raft(file).options
    if not isinstance(table, Declaration):
        raise InvalidRequest(
            f"{file} has no [raft.declared] table. Pass the configuration file with --api ({PAGE})"
        )
    if options.spare:
        raise InvalidRequest(
            "--spare is not supported for a declared server, because its membership is never "
            "changed"
        )
    client = DeclaredNodes(table, nodes.port, access, dialect)
    read = {at: client.read("members", at) for at in nodes.addresses if table.members}
    outside = strays({at: one.value for at, one in read.items() if one.yes}, ())
    if table.server in SINGLE_LEADER and table.leader:
        outside |= rival_leaders([at for at in nodes.addresses if client.ask("leader", at).yes], ())
    groups = [_ask(client, at, read.get(at), outside.get(at, "")) for at in nodes.addresses]
    return [*groups, _send(client, nodes.addresses[0], change=options.change)]


def _ask(client: DeclaredNodes, address: str, members: Answer | None, stray: str) -> Group:
    checks = Checklist(address)
    for name in (one for one in QUESTIONS if one in client.table.calls):
        answer = client.ask(name, address)
        seen = f"{answer.text}: {_MEANINGS[name][answer.yes]}"
        if not answer.usable:
            checks.fail(name, answer.text, f"fix raft.declared.{name} or the node's URL ({PAGE})")
        elif name == "ready" and answer.yes and client.ask(name, address, _NO_PATH).yes:
            checks.warn(
                name,
                f"{seen}, but the nonexistent path {_NO_PATH} also passes",
                "use a path that fails when the node is not ready",
            )
        else:
            fix = f"wait until the node passes this check, or fix raft.declared.{name}"
            checks.require(answer.yes or name not in _MUST_SAY_YES, name, seen, fix)
    if members:
        seen = (
            f"{members.text}: the node {stray or 'is in the cluster'}"
            if members.yes
            else members.text
        )
        fix = "configure the same peers as on the other nodes, or fix raft.declared.members"
        checks.require(members.yes and not stray, "members", seen, fix)
    elif stray:
        checks.fail("members", f"the node {stray}", "configure the same peer list on every node")
    fix = "`quorumshift status` shows the nodes' health once the guard is installed"
    for question, name in client.table.containers.items():
        seen = f"not tested, because only ECS can report the {name} container's health"
        if question == "ready" and not client.table.ready:
            checks.fail(
                "ready_container", seen, f"run the health check command inside a task. {fix}"
            )
        else:
            checks.warn(f"{question}_container", seen, "run the health check command inside a task")
    return checks.group()


def _send(client: DeclaredNodes, address: str, *, change: bool) -> Group:
    checks = Checklist("requests")
    _flag_broken_checks(checks, client.table, "update the guard")
    if client.table.handover:
        checks.skip("not tested, because this request would change the leader", "handover")
    for name in ("drain", "done"):
        if name not in client.table.calls:
            checks.skip("not set in [raft.declared]", name)
        elif change:
            answer = client.send(name, address)
            checks.require(answer.yes, name, answer.text, f"fix raft.declared.{name}")
        else:
            checks.skip("this request is only sent with --change", name)
    return checks.group()
