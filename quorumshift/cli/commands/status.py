"""``quorumshift status``: what serves, what is being deployed, how the cluster stands."""

from __future__ import annotations

import argparse
import time
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.service import Service, add_options, explained, put
from quorumshift.domain.errors import ObservationFailed
from quorumshift.report.terminal import width

if TYPE_CHECKING:
    from quorumshift.domain.deployment.progress import Deployment
    from quorumshift.report.nodes import NodeRow

TOLD = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Show what serves, the deployment under way, the health of the Raft cluster, and each node "
        "with its zone, its vote and its lock. Nothing changes."
    )
    verb.epilog = (
        "exit codes: 0 shown, whatever it is; 1 something could not be found out; 2 bad usage."
    )
    add_options(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Tell it; return the exit code."""
    return explained("status", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.report.pages import status_page

    rollout = _under_way(service)
    cluster, nodes, busy = _cluster(service, rollout)
    if busy:  # it began after CodeDeploy was asked
        rollout = service.deployments.describe(busy)
    last = service.executions.latest()
    record = _record(service, last)
    running = record if last is not None and last.running else None
    found = {
        "service": service.names.service,
        "serving": service.serving(),
        "deployment": _deployment(service, rollout),
        "execution": running,
        "last": None if running else record,
        **cluster,
    }
    put(options.output, found, lambda: status_page(found, nodes, width()))
    return ExitCode.BROKEN if found["trouble"] else TOLD


def _under_way(service: Service) -> Deployment | None:
    active = service.deployments.active()
    return service.deployments.describe(active) if active else None


def _record(service: Service, last: Any) -> dict[str, Any] | None:
    from quorumshift.report.record import record

    if last is None:
        return None
    return record(last, service.executions.place(last.id), time.time())


def _deployment(service: Service, rollout: Deployment | None) -> dict[str, Any] | None:
    from quorumshift.domain.data import to_json
    from quorumshift.domain.deployment.progress import StageStatus

    if rollout is None:
        return None
    began = [one.name for one in rollout.stages if one.status is not StageStatus.PENDING]
    waits = service.approver.waits(rollout.id) if rollout.approve else ""
    return {**to_json(rollout), "stage": began[-1] if began else None, "waits": waits}


def _cluster(
    service: Service, rollout: Deployment | None
) -> tuple[dict[str, Any], tuple[NodeRow, ...], str]:
    """How it stands; its nodes; and the deployment that is under way where ``rollout`` is none."""
    from quorumshift.cli.service import Cluster
    from quorumshift.domain.data import to_json
    from quorumshift.domain.recovery.gaps import find_gaps
    from quorumshift.report.nodes import count_line, node_rows

    try:
        cluster = Cluster(service)
        look = cluster.look((rollout.undoes or rollout.id) if rollout else None)
    except ObservationFailed as error:
        unknown = {"cluster": None, "tasks": "", "nodes": None, "gaps": []}
        return {**unknown, "trouble": str(error)}, (), ""
    seen = look.cluster
    nodes = node_rows(seen, cluster.policy, deploying=bool(rollout or look.busy))
    found = {
        "cluster": to_json(cluster.verdict(seen)),
        "tasks": count_line(seen),
        "nodes": to_json(nodes),
        "gaps": to_json(find_gaps(seen, cluster.policy, look.unguarded)),
        "trouble": "",
    }
    return found, nodes, look.busy
