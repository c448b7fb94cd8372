"""``quorumshift verify``: the Raft check of a deployment, now."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.service import Service, add_options, explained, put, tell

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation

HEALTHY = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Check the Raft cluster by the rules of a deployment: it must be healthy in two looks, a "
        "stabilisation time apart, with the tolerance that the policy requires. During an election "
        "the command waits. Nothing changes."
    )
    verb.epilog = (
        "exit codes: 0 healthy; 1 the health could not be found out; 2 bad usage; 4 unhealthy, so "
        "a deployment would be refused; 130 interrupted."
    )
    add_options(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Check it; return the exit code."""
    return explained("verify", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.service import Cluster
    from quorumshift.domain.cluster.health import Decision
    from quorumshift.domain.data import to_json
    from quorumshift.report.pages import verdict_as_text
    from quorumshift.usecases.observer import HealthWait

    cluster = Cluster(service)
    seconds = cluster.policy.stabilisation_seconds
    tell(f"looking at the cluster twice, {seconds:g} s apart")
    busy = ""

    def look(deployment: str | None) -> ClusterObservation:
        nonlocal busy
        seen = cluster.look(deployment)
        busy = seen.busy
        return seen.cluster

    settling = HealthWait(look, cluster.dialect.limited_contract, SystemClock(), cluster.policy)
    verdict = settling.wait_until_steady(None).verdict
    document = {**to_json(verdict), "busy": busy}
    put(options.output, document, lambda: verdict_as_text(verdict, busy))
    return HEALTHY if verdict.decision is Decision.PROCEED else ExitCode.REFUSED
