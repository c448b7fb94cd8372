"""State ``VerifyOutcome``: reports what is running. The last poll has already found the cluster
healthy and locked."""

import contextlib
from typing import Any

from quorumshift.domain.deployment.progress import HookResult, select_effective_results
from quorumshift.domain.errors import Transient
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.messages.remaining_problem import find_refusing_server
from quorumshift.domain.rules import Phase
from quorumshift.domain.serialization import get_mapping, to_json
from quorumshift_guard.decisions.change.comparison import list_unreached_services
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.views.messages import describe_what_runs
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Check what is running after the deployment, and return the success report for
    ``$.outcome``."""
    measurements, state, superseded_by = measure_outcome(event)
    return {**to_json(wiring().messages.deployed(state, superseded_by)), **measurements}


def measure_outcome(event: dict[str, Any]) -> tuple[dict[str, Any], DeployState, str]:
    """Collect the check results, the cluster's health and the running revisions for the final
    report.

    Returns those measurements, the execution's state with them added, and the ID of any deployment
    that superseded this one.
    """
    app = wiring()
    state = DeployState.read(event)
    checks = state.observation.checks or ()
    with contextlib.suppress(Transient):  # the polls have already collected most results
        checks = select_effective_results((*app.evidence().read(state.deployment.id), *checks))
    health = app.observer.judge_once(None)
    healthy = analyse_cluster(health.observation, app.dialect, app.policy).health.healthy
    services = deployments().fleet.read_services_with_tasks()
    cache = unpack_last_cache(event)
    measurements = {
        "checks": to_json((*checks, *_report_data_comparison(state))),
        "cluster": to_json(health.verdict),
        "serving": describe_what_runs(state, services, {str(node.task) for node in healthy}),
    }
    if problem := find_refusing_server(health.observation):
        measurements["problem"] = to_json(problem)
    if cache and cache.record.status is RecordStatus.SUCCEEDED:
        measurements["leftOut"] = list_unreached_services(cache.record, services)
        measurements["restores"] = cache.record.rolls_back
    ended = (get_mapping(get_mapping(event, key), "rollout") for key in ("rollback", "observation"))
    superseded_by = next(
        (deployment["replacedBy"] for deployment in ended if deployment.get("replacedBy")), ""
    )
    return measurements, DeployState.read({**event, "outcome": measurements}), superseded_by


def _report_data_comparison(state: DeployState) -> tuple[HookResult, ...]:
    """Return a successful deployment's last comparison of the nodes' data as a passed check, if it
    made one."""
    poll = state.read_optional_section(PollState, "observation")
    compared = poll.history.copies if poll and poll.phase is Phase.DEPLOYED else None
    return (
        (HookResult("Copies of the data", passed=True, reason=compared.result.sentence),)
        if compared
        else ()
    )
