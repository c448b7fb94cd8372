"""The read-only commands ``status`` and ``verify``."""

import argparse
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import add_options
from quorumshift.cli.output import put, tell
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import ObservationFailed
from quorumshift.report.wrapping import get_page_width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.report.model.status import Status
    from quorumshift.report.read.live_service import LiveService


def add_status(command: Any) -> None:
    """Define ``quorumshift status``."""
    command.description = (
        "Show whether the cluster has a quorum, how many more nodes can fail, and what to do next. "
        "The output also lists each node's vote and lock (ECS task scale-in protection), the "
        "version that is serving, and the state of the deployment. This command is read-only."
    )
    command.epilog = (
        "exit codes: 0 status shown, even if the cluster is unhealthy; 1 some of the status "
        "couldn't be read; 2 bad usage."
    )
    add_options(command)
    command.set_defaults(run=with_service("status", _status))


def _status(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.report.read.status import read_status
    from quorumshift.report.render.status import format_status_page

    status = _warn_of_outdated_package(read_status(service.live), service)
    put(options.output, status, lambda: format_status_page(status, get_page_width()))
    return ExitCode.BROKEN if status.health.error else ExitCode.OK


def _warn_of_outdated_package(status: Status, service: Service) -> Status:
    """Only the CLI knows the repository, and which packages this release ships."""
    from quorumshift.doctor.package_copies import describe_outdated, find_built_copies

    copies = find_built_copies(service.options.config, service.written) if service.written else ()
    nodes = {row.address: row.package for row in status.health.nodes or ()}
    if (warning := describe_outdated(copies, nodes)) is None:
        return status
    health = replace(status.health, warnings=(*status.health.warnings, warning))
    return replace(status, health=health)


def add_verify(command: Any) -> None:
    """Define ``quorumshift verify``."""
    command.description = (
        "Check whether the cluster is healthy enough to deploy, using the same rules as a "
        "deployment. The cluster must be healthy in two polls, raft.stabilisation_seconds apart, "
        "and able to tolerate as many node failures as your configuration requires. The command "
        "waits if a leader election is in progress, and changes nothing."
    )
    command.epilog = (
        "exit codes: 0 healthy; 1 couldn't determine the cluster's health; 2 bad usage; 4 "
        "unhealthy, so a deployment would be refused; 130 interrupted."
    )
    add_options(command)
    command.set_defaults(run=with_service("verify", _verify))


def _verify(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.domain.cluster.health import Decision
    from quorumshift.domain.cluster.server_problems import list_halted
    from quorumshift.report.model.status import Verification
    from quorumshift.report.read.modes import choose_status_reader
    from quorumshift.report.render.status import format_verification
    from quorumshift.usecases.cluster.observer import HealthWait

    live, wiring = service.live, service.wiring
    polls: list[ClusterState] = []

    def look(deployment: str | None) -> ClusterObservation:
        polls.append(live.look(deployment))
        if len(polls) == 1:
            tell(f"Checking the cluster twice, {wiring.policy.stabilisation_seconds:g} s apart...")
        return polls[-1].cluster

    settling = HealthWait(look, wiring.dialect.limited_contract, wiring.clock, wiring.policy)
    verdict = settling.wait_until_whole(
        None, lambda _: live.observe.observe(None, compare=True).copies
    ).verdict
    last = polls[-1]
    verification = Verification(verdict, last.busy)

    def format_text() -> str:
        return format_verification(
            verification,
            _read_node_names(live, last.cluster),
            held=bool(last.busy and live.find_hold()),
            repair=choose_status_reader(live).recommend_repair(live, last.cluster),
            is_halted=bool(list_halted(last.cluster)),
        )

    put(options.output, verification, format_text)
    return ExitCode.OK if verdict.decision is Decision.PROCEED else ExitCode.REFUSED


def _read_node_names(service: LiveService, observation: ClusterObservation) -> dict[str, str]:
    """Return the nodes' stable names by address. The verdict must show even if ECS is down."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.report.model.nodes import get_stable_names
    from quorumshift.report.read.modes import choose_status_reader

    try:
        with readable_errors(service.names):
            rows, _ = choose_status_reader(service).read_nodes(
                service, observation, deploying=False
            )
    except ObservationFailed as error:
        tell(f"Could not look up the node names: {error}")
        return {}
    return get_stable_names(rows)
