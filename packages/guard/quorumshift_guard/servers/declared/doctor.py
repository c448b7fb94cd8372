"""Checks ``[raft.declared]`` for two commands.

``doctor`` checks the preset and the sidecar containers, and prints any that are missing. ``raft
check`` runs each declared check, and shows how the response was interpreted.
"""

import json
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift.config.choices import SERVERS
from quorumshift.config.reading import load_raft
from quorumshift.doctor.checks import Checklist, Group, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.liveness import LIVENESS_ONLY_WARNING, is_liveness_command, is_liveness_path
from quorumshift.doctor.preset_fit import PresetSettings, find_preset_mismatches
from quorumshift.doctor.preset_limits import EXPERIMENTAL, describe_preset_limits
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.service import read_definition
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list
from quorumshift_guard.servers.declared.config import CHECK_KEYS, PAGE, Declaration
from quorumshift_guard.servers.declared.control import CallResult, DeclaredNodes
from quorumshift_guard.servers.declared.http_checks import HttpCheck
from quorumshift_guard.servers.declared.members import (
    SINGLE_LEADER,
    find_rival_leaders,
    find_stray_nodes,
)
from quorumshift_guard.servers.declared.only_copy import (
    BROKEN_EXPRESSION,
    find_broken_keys,
    rewrite_key,
)
from quorumshift_guard.servers.declared.sidecars import PLACEHOLDER_COMMAND, Recipe, Sidecars
from quorumshift_guard.servers.declared.upgrades import why_spare_is_outdated

if TYPE_CHECKING:
    from argparse import Namespace

    from quorumshift.adapters.access import Access
    from quorumshift.domain.cluster.policy import Capabilities
    from quorumshift.probe.nodes import Nodes

_NONEXISTENT_PATH = "/quorumshift-no-such-path"
_RESULT_LABELS = {
    "ready": ("not ready", "ready"),
    "caught_up": ("not caught up", "caught up"),
    "spare": ("not safe to stop", "safe to stop"),
    "leader": ("not the leader", "leader"),
    "drain_if": ("the drain request would be skipped", "the drain request would be sent"),
    "drained": ("not drained", "drained"),
    "done_if": ("the done request would be skipped", "the done request would be sent"),
}
"""Check → its labels for (failed, passed)."""
_CHECKS_THAT_MUST_PASS = ("ready", "caught_up", "spare")


@check("deployment")
def check_containers(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Warn if declared sidecars are missing from the task definition, or the ``spare`` sidecar is
    outdated, and print the container definitions to use."""
    raft = expected.raft
    definition = facts[read_definition].value
    deployed = definition.find_container(*expected.containers) if definition else None
    if not (definition and deployed):
        return
    health_checked = {
        container.name for container in definition.containers if container.health_command
    }
    missing = {
        key: name for key, name in raft.options.containers.items() if name not in health_checked
    }
    problem = f"the task definition is missing these sidecars: {', '.join(missing.values())}"
    action = "once the guard is installed, add them to each task definition, and deploy"
    if not missing:
        name = raft.options.spare_container
        scripts = (
            f"{container.command} {container.health_command}"
            for container in definition.containers
            if container.name == name
        )
        if not (defect := why_spare_is_outdated(raft.options.server, " ".join(scripts))):
            return
        missing = {"spare": name}
        problem = f"the {name} container is outdated: {defect}"
        action = "replace it in each task definition, and deploy"
    recipe = load_sidecar_recipe(raft.options.server)
    server = definition.find_container(ports=[raft.port]) or deployed
    sidecars = Sidecars(recipe, raft, expected.service.desired_count, definition, server)
    fix = [action, recipe.note]
    if any(getattr(recipe, check_name) == PLACEHOLDER_COMMAND for check_name in missing):
        fix.append(
            f"Replace {PLACEHOLDER_COMMAND} with a command that exits with "
            f"0 when the check passes ({PAGE})"
        )
    if sidecars.withheld_variables:
        fix.append(
            "Pass the server's password to each container as "
            f"{and_list(sidecars.withheld_variables)}"
        )
    checks.warn(
        "containers",
        problem,
        ". ".join(filter(None, fix)),
        tuple(json.dumps(sidecars.build_container(key, name)) for key, name in missing.items()),
    )


@check("deployment")
def check_preset(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Report what the preset can't verify, and server settings that it doesn't fit."""
    raft = expected.raft
    declaration = raft.options
    _flag_broken_checks(checks, declaration, expected.redeploy)
    if declaration.server in EXPERIMENTAL:
        fix = "try a deployment and a rollback in staging first"
        if declaration.server in SERVERS:
            fix += (
                f", or switch to the built-in support (`quorumshift manual {declaration.server}`)"
            )
        checks.warn(
            "experimental preset",
            f"the {declaration.server} preset is experimental, and has not been tested against a "
            "real server",
            fix,
        )
    if limits := describe_preset_limits(declaration.server):
        checks.warn("preset limits", limits, "see `quorumshift manual any-server#presets`")
    if definition := facts[read_definition].value:
        configured = PresetSettings(
            declaration.server,
            raft.port,
            raft.peer_port,
            declaration.ready,
            raft.tls,
            raft.stabilisation_seconds,
            declaration.members,
        )
        for mismatch in find_preset_mismatches(configured, definition.containers):
            checks.warn(*mismatch)


def _flag_broken_checks(checks: Checklist, declaration: Declaration, next_step: str) -> None:
    """Fail if the declaration has the shard check that can never fail, and print its
    replacement."""
    if keys := find_broken_keys(declaration):
        checks.fail(
            "only copy of a shard",
            f"the expression {BROKEN_EXPRESSION} never matches, so the guard can stop a node that "
            "holds a shard's only copy. Without a persistent volume, that shard's data is lost",
            f"before your next deployment, replace {and_list(keys)} under [raft.declared] with the "
            f"text below, then {next_step}",
            configuration=tuple(line for key in keys for line in rewrite_key(declaration, key)),
        )


def load_sidecar_recipe(server: str) -> Recipe:
    """Load the commands with which sidecars check a preset's server. For any other server, return a
    recipe whose commands are placeholders."""
    text = Path(__file__).with_name("containers.toml").read_text(encoding="utf-8")
    recipes = (Recipe(**keys) for keys in tomllib.loads(text)["recipe"])
    return next((recipe for recipe in recipes if server in recipe.servers), Recipe())


@check("deployment")
def check_readiness(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Report a ``ready`` check that only proves that the process is alive, not that it has caught
    up.

    A path's name is only a hint, so a suspicious path is a warning rather than a failure.
    """
    declaration: Declaration = expected.raft.options
    definition = facts[read_definition].value
    ready_checks = [HttpCheck.parse(line) for line in declaration.ready.splitlines()]
    if any(
        http_check.reads_json or not is_liveness_path(http_check.path)
        for http_check in ready_checks
    ):
        return
    fix = f"use a check that fails until the node has caught up ({PAGE})"
    if not declaration.ready_container:
        checks.warn("readiness", f"{ready_checks[0].path} probably {LIVENESS_ONLY_WARNING}", fix)
    for container in definition.containers if definition else ():
        is_ready_container = container.name == declaration.ready_container
        if is_ready_container and is_liveness_command(container.health_command):
            checks.fail(
                "readiness", f"the health check of {container.name} {LIVENESS_ONLY_WARNING}", fix
            )


def check_declaration_on_nodes(
    options: Namespace, nodes: Nodes, access: Access, dialect: Capabilities
) -> list[Group]:
    """Run ``raft check`` for a declared server. Return a group of results for each node, and a last
    group for the requests. Raises ``InvalidRequest`` and ``InvalidConfiguration``."""
    file = options.api or Path("quorumshift.toml")
    declaration = load_raft(file).options
    if not isinstance(declaration, Declaration):
        raise InvalidRequest(
            f"{file} has no [raft.declared] table. Pass the configuration file with --api ({PAGE})"
        )
    if options.spare:
        raise InvalidRequest(
            "--spare is not supported for a declared server, because its membership is never "
            "changed"
        )
    client = DeclaredNodes(declaration, nodes.port, access, dialect)
    member_results = {
        address: client.run_query("members", address)
        for address in nodes.addresses
        if declaration.members
    }
    stray_nodes = find_stray_nodes(
        {address: result.value for address, result in member_results.items() if result.passed},
        locked=(),
    )
    if declaration.server in SINGLE_LEADER and declaration.leader:
        stray_nodes |= find_rival_leaders(
            [address for address in nodes.addresses if client.run_checks("leader", address).passed],
            locked=(),
        )
    groups = [
        _check_node(client, address, member_results.get(address), stray_nodes.get(address, ""))
        for address in nodes.addresses
    ]
    return [*groups, _check_requests(client, nodes.addresses[0], change=options.change)]


def _check_node(
    client: DeclaredNodes, address: str, members: CallResult | None, stray_reason: str
) -> Group:
    """Run each declared check on one node, and report the results.

    ``members`` is the result of the node's ``members`` query, if one is declared. ``stray_reason``
    says why the node seems to be outside the cluster, or is empty.
    """
    checks = Checklist(address)
    for name in (key for key in CHECK_KEYS if key in client.table.calls):
        result = client.run_checks(name, address)
        failed_label, passed_label = _RESULT_LABELS[name]
        detail = f"{result.text}: {passed_label if result.passed else failed_label}"
        if not result.usable:
            checks.fail(name, result.text, f"fix raft.declared.{name} or the node's URL ({PAGE})")
        elif (
            name == "ready"
            and result.passed
            and client.run_checks(name, address, _NONEXISTENT_PATH).passed
        ):
            checks.warn(
                name,
                f"{detail}, but the nonexistent path {_NONEXISTENT_PATH} also passes",
                "use a path that fails when the node is not ready",
            )
        else:
            fix = f"wait until the node passes this check, or fix raft.declared.{name}"
            checks.require(result.passed or name not in _CHECKS_THAT_MUST_PASS, name, detail, fix)
    if members:
        detail = (
            f"{members.text}: the node {stray_reason or 'is in the cluster'}"
            if members.passed
            else members.text
        )
        fix = "configure the same peers as on the other nodes, or fix raft.declared.members"
        checks.require(members.passed and not stray_reason, "members", detail, fix)
    elif stray_reason:
        checks.fail(
            "members", f"the node {stray_reason}", "configure the same peer list on every node"
        )
    fix = "`quorumshift status` shows the nodes' health once the guard is installed"
    for check_name, name in client.table.containers.items():
        detail = f"not tested, because only ECS can report the {name} container's health"
        # Without an HTTP `ready` check, nothing has tested readiness, so a warning isn't enough.
        if check_name == "ready" and not client.table.ready:
            checks.fail(
                "ready_container", detail, f"run the health check command inside a task. {fix}"
            )
        else:
            checks.warn(
                f"{check_name}_container", detail, "run the health check command inside a task"
            )
    return checks.group()


def _check_requests(client: DeclaredNodes, address: str, *, change: bool) -> Group:
    """Test the ``drain`` and ``done`` requests on one node if ``change`` is set, and report any
    known broken check. ``handover`` is never sent."""
    checks = Checklist("requests")
    _flag_broken_checks(checks, client.table, "update the guard")
    if client.table.handover:
        checks.skip("not tested, because this request would change the leader", "handover")
    for name in ("drain", "done"):
        if name not in client.table.calls:
            checks.skip("not set in [raft.declared]", name)
        elif change:
            result = client.send(name, address)
            checks.require(result.passed, name, result.text, f"fix raft.declared.{name}")
        else:
            checks.skip("this request is only sent with --change", name)
    return checks.group()
