"""``quorumshift plan``: shows the handover's steps, and what the loss of a node would do at
each."""

from __future__ import annotations

import argparse
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, broke, say
from quorumshift.cli.output import put_out
from quorumshift.cli.service import Service, add_options
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest, ObservationFailed
from quorumshift.report.wrapping import width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.ports.deployments import NodeByNode
    from quorumshift.report.forecast import Change, PlanPreview

SAFE = 0
"""The exit code if a step is safe, or nothing is left to do. Others: ``ExitCode``."""


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Show the path of the handover from now on, and what would happen if any one node died at "
        "any step; or the order of the nodes and the steps of a rolling deployment. Before "
        "the guard is installed, show what ECS would do without it. Nothing changes. The command "
        "asks the deployed service (or a rehearsal that runs with --keep), or reads an "
        "observation from a file."
    )
    command.epilog = (
        "exit codes: 0 a step is safe, a wait ends by itself, or everything is done; 1 the state "
        "of the cluster could not be found out; 2 bad usage; 4 nothing is safe to do."
    )
    source = command.add_mutually_exclusive_group()
    source.add_argument(
        "--observation",
        metavar="FILE",
        help="plan from this JSON, as the state Observe writes it; - is standard input",
    )
    source.add_argument(
        "--deployment",
        metavar="ID",
        help="the deployment to plan for (default: the one under way, if there is one)",
    )
    command.add_argument(
        "--goal",
        choices=("green", "blue"),
        help="who should hold the votes (default: green, or blue once the deployment has stopped)",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Plan and print; return the exit code."""
    if options.debug:
        return _run(options)
    try:
        return _run(options)
    except (InvalidConfiguration, InvalidRequest, BadObservation) as error:
        return say("plan", error, ExitCode.USAGE)
    except ObservationFailed as error:
        return say("plan", error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return say("plan", "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:  # noqa: BLE001 # one line for whatever we did not think of
        return broke("plan", error)


def _run(options: argparse.Namespace) -> int:
    service = Service(options)
    if nodes := service.node_by_node:
        return _of_rolling(options, service, nodes)
    prospect = _prospect(options, service)
    put_out(_page(prospect, options.output))
    return SAFE if prospect.safe else ExitCode.REFUSED


def _of_rolling(options: argparse.Namespace, service: Service, nodes: NodeByNode) -> int:
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.cli.node_by_node import observe_fleet, predict, with_services
    from quorumshift.report import node_plan
    from quorumshift.report.plan import as_json

    if options.goal:
        raise InvalidRequest("--goal: a rolling deployment has one goal; leave the option out")
    if options.observation:
        raise InvalidRequest(
            "--observation: a rolling deployment is planned from its services too, and an "
            "observation lacks them; leave the option out"
        )
    with readable_errors(service.names):
        if options.output == "text" and not _is_installed(service):
            return _before_installation(service, nodes)
        hold, state = nodes.hold(), observe_fleet(service, nodes)
        under_way = service.deployments.describe(state.busy) if state.busy else None
        deployment = under_way and (under_way.undoes or under_way.id)
        if options.deployment not in (None, deployment):
            now = f"{deployment} is" if deployment else "none is"
            raise InvalidRequest(f"--deployment: {options.deployment} is not under way; {now}")
        deployed = () if under_way else service.settings.ecs_services
        prospect = replace(
            predict(service, state, deployed, bakes=not under_way),
            deployment=deployment,
            stopped=bool(hold or (under_way and under_way.undoes)),
            irreversible=(under_way or service.configuration.deployment).irreversible,
        )
        if under_way and (last := service.executions.latest()) and last.running:
            prospect = node_plan.held_back(prospect, service.executions.place(last.id).document)
        rows = with_services(service, state.services, node_plan.rows_of(prospect))
    about = "No deployment is under way, so this plan is for the next one."
    if hold:
        about = f"Deployment {deployment} is held. This is what `quorumshift resume` would do."
    elif deployment:
        how = "being rolled back" if prospect.stopped else "under way"
        about = f"Deployment {deployment} is {how}."
    is_json = options.output == "json"
    put_out(as_json(prospect) if is_json else node_plan.as_text(prospect, about, rows, width()))
    return SAFE if prospect.safe else ExitCode.REFUSED


def _is_installed(service: Service) -> bool:
    from quorumshift.adapters.aws.functions import error_code

    try:
        service.observe_at_once.look(None)
    except ObservationFailed as failure:
        return error_code(failure) != "ResourceNotFoundException"
    return True


def _before_installation(service: Service, nodes: NodeByNode) -> int:
    """Only ECS can be asked: no function reaches the nodes yet. So there is no plan, and for a
    script this stays an error."""
    from quorumshift.report.node_plan import guarded_text, uninstalled_page

    keys = service.settings
    guarded = guarded_text(keys.node_bake_seconds, rolls_back=bool(keys.roll_back_others))
    found = {"unguarded": nodes.unguarded(), "guarded": guarded, "fixes": nodes.risks()}
    put_out(uninstalled_page(found, width()))
    return ExitCode.BROKEN


class BadObservation(Exception):
    """The given file is not an observation."""


def _prospect(options: argparse.Namespace, service: Service) -> PlanPreview:
    from quorumshift.domain.cluster.observation import Colour
    from quorumshift.registry import server_kind
    from quorumshift.report.forecast import preview_handover

    raft = service.configuration.raft
    irreversible = service.configuration.deployment.irreversible
    if options.observation:
        deployment, look = None, _from_file(options.observation)
    else:
        deployment, look = _live(options, service)
        if deployment:
            irreversible = service.deployments.describe(deployment).irreversible
    goal = Colour(options.goal) if options.goal else look.goal
    found = preview_handover(
        look.cluster, goal, server_kind(raft.dialect).capabilities(raft.without), raft.policy
    )
    is_next = found.imagined and found.safe and not (deployment or look.busy)
    return replace(
        found,
        deployment=deployment,
        stopped=look.stopped,
        irreversible=irreversible,
        bake_minutes=service.configuration.deployment.bake_minutes,
        busy=look.busy,
        changes=_changes(found, service) if is_next else (),
    )


def _changes(prospect: PlanPreview, service: Service) -> tuple[Change, ...]:
    from quorumshift.report.forecast import changes

    described = service.configuration
    return changes(
        prospect.plan.path,
        service.blue_green,
        builds=bool(described.build_project),
        saves=bool(described.raft.snapshot_days),
        asks=bool(described.functions_of_checks),
    )


def _from_file(name: str) -> ClusterState:
    from quorumshift.domain.cluster.state import parse_cluster_state
    from quorumshift.files import BadFile, read_json

    try:
        return parse_cluster_state(read_json(name))
    except (BadFile, ValueError) as error:
        where = "standard input" if name == "-" else name
        what = error.located if isinstance(error, BadFile) else error
        raise BadObservation(f"{where}: this is not an observation: {what}") from None


def _live(options: argparse.Namespace, service: Service) -> tuple[str | None, ClusterState]:
    function = service.observe
    deployment = options.deployment or function.under_way()
    look = function.look(deployment)
    if look.busy:  # a deployment started after we queried the engine
        return look.busy, function.look(look.busy)
    return deployment, look


def _page(prospect: PlanPreview, form: str) -> str:
    from quorumshift.report.plan import as_json, as_text

    return as_json(prospect) if form == "json" else as_text(prospect, width())
