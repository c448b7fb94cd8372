"""State ``Observe`` of the handover: observes the nodes, votes and locks.

The function runs inside the VPC, so the CLI and the stack updates also send it the ``QUERIES``.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.server_problems import explain_failed_green_server
from quorumshift.domain.cluster.state import COMPARE, ClusterState
from quorumshift.domain.deployment.approval import is_unsafe_to_stop
from quorumshift.domain.deployment.checks import find_green_leader
from quorumshift.domain.deployment.poll import explain_server_fault
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.reconciler.gaps import should_have_run_hooks
from quorumshift.domain.releases import OLDEST_SUPPORTED, VERSION, StackRelease
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.domain.upgrades import compare_releases, explain_refused_upgrade
from quorumshift.names import (
    LAUNCHERS,
    MISSING_ENDPOINT,
    REVISIONS_IN_USE,
    TRY_CLIENT_SECRET,
    TRY_HEALTH_CHECK,
    VARIABLES,
)
from quorumshift.usecases.cluster.handover import apply_rollback_overrides, excuse_accepted_alarms
from quorumshift.usecases.deployment.client_check import find_failing_voter
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, evidence, wiring

type Query = Callable[[Any], dict[str, Any]]
"""Takes the value of the event key that selected it, and returns the function's response."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Observe the cluster's nodes, votes and locks, and return them for ``$.observation``.

    Without a ``deploymentId``, the serving tasks count as blue. The CLI also invokes this function,
    and can ask it to compare the nodes' data. An event with a key of ``QUERIES`` gets that query's
    answer instead.
    """
    if (answer := answer_query(QUERIES, event)) is not None:
        return answer
    app = wiring()
    handover_input = HandoverInput.read(event)
    state = app.handover.observe(handover_input.deployment or None)
    if handover_input.deployment and app.engine.hooks:
        state = apply_rollback_overrides(state, handover_input.deployment, evidence(), app.dialect)
        state = _flag_unmarked_upgrade(state, handover_input.deployment)
        # Once the handover has turned back, the check would only delay it.
        if (event.get("plan") or event).get("goal") == Colour.GREEN.value:
            state = _flag_failed_server(state, handover_input.deployment)
            state = _flag_failing_voter(state, handover_input.deployment)
            state = _add_leader_watch(state, handover_input.deployment)
    if handover_input.goal is None:  # the caller is the CLI, not a handover
        state = _add_details_for_cli(state, handover_input.deployment)
    else:
        state = excuse_accepted_alarms(state)
    # For `verify`. Comparing ZooKeeper's data sends transactions, which observe-only mode forbids.
    if event.get(COMPARE) and not app.settings.observe_only:
        state = replace(state, copies=app.observer.compare(state.cluster))
    return dict(to_json(state))


def _flag_unmarked_upgrade(state: ClusterState, deployment: str) -> ClusterState:
    """Set ``veto`` if green's release skips a minor version, or rules out a rollback
    that the deployment allows. The deployment is read only if there is such an upgrade."""
    app = wiring()
    upgrades = app.server_kind.find_irreversible_upgrades(app.settings)
    old, new = compare_releases(state.cluster)
    if upgrades is None or state.stopped or not upgrades.covers(old, new):
        return state
    is_marked = app.deployments.describe_briefly(deployment).irreversible
    reason = explain_refused_upgrade(upgrades, old, new, is_marked=is_marked)
    return replace(state, veto=reason)


def _flag_failed_server(state: ClusterState, deployment: str) -> ClusterState:
    """Set ``veto`` if a green server has failed or is full, and blue can take the votes back. Blue
    may stop before the pipeline's next poll."""
    if state.veto or state.stopped or not explain_failed_green_server(state.cluster):
        return state
    details = wiring().deployments.describe(deployment)
    if is_unsafe_to_stop(details, state.cluster):
        return state
    return replace(state, veto=explain_server_fault(details, state.cluster))


def _flag_failing_voter(state: ClusterState, deployment: str) -> ClusterState:
    """Set ``veto`` if a green voter fails its clients, and blue can take the votes back.

    The pipeline's polls check this too, but ECS may stop blue before the next one.
    """
    app = wiring()
    if state.veto or state.stopped or state.allows_degraded:
        return state
    leader_trial = app.job(DeploymentWiring).leader_trial
    problem = find_failing_voter(app.task_checks, leader_trial, deployment, state.cluster)
    if not problem:
        return state
    details = app.deployments.describe(deployment)
    if details.ignores_alarms or is_unsafe_to_stop(details, state.cluster):
        return state
    return replace(state, veto=problem)


def _add_leader_watch(state: ClusterState, deployment: str) -> ClusterState:
    """Set ``watch_seconds`` once green leads, unless no alarm could roll the deployment back."""
    app = wiring()
    if not (app.settings.leader_watch_seconds and find_green_leader(state.cluster)):
        return state
    details = app.deployments.describe(deployment)
    if details.ignores_alarms or is_unsafe_to_stop(details, state.cluster):
        return state
    return replace(state, watch_seconds=app.settings.leader_watch_seconds)


def _add_details_for_cli(state: ClusterState, deployment_id: str) -> ClusterState:
    """Add the stack's release, which may differ from the CLI's. Also add the cluster's warnings, or
    flag the deployment if it's running without our lifecycle hooks."""
    from quorumshift.domain.request.request import KEYS

    app = wiring()
    cluster = app.job(ClusterWiring)
    state = replace(state, release=StackRelease(VERSION, KEYS, OLDEST_SUPPORTED))
    if not state.cluster.voters and cluster.bootstrapper:
        state = replace(state, no_data=cluster.bootstrapper.finds_no_data(state.cluster))
    if not deployment_id:
        return replace(state, warnings=cluster.warnings.find(lambda: state.cluster))
    if app.engine.hooks:
        deployment = app.deployments.describe_briefly(deployment_id)
        if should_have_run_hooks(deployment, state.cluster) and not evidence().read(deployment.id):
            return replace(state, unguarded=deployment.id)
    return state


def answer_query(queries: Mapping[str, Query], event: dict[str, Any]) -> dict[str, Any] | None:
    """Run the query whose key is in the event, or return ``None`` if there is none."""
    return next((query(event[key]) for key, query in queries.items() if key in event), None)


def _report_variables(_: object) -> dict[str, Any]:
    """Return the function's settings to a command. None of them is a secret."""
    return {VARIABLES: wiring().settings.environment()}


def _report_launchers(_: object) -> dict[str, Any]:
    """Answer ``doctor``'s question about the launchers, unless the stacks expect none."""
    fetch_launchers = wiring().fetch_launchers
    return {LAUNCHERS: to_json(fetch_launchers(_list_addresses()))} if fetch_launchers else {}


def _try_client_secret(secret: dict[str, str]) -> dict[str, Any]:
    """Answer ``doctor``'s question about the applications' secret."""
    app, addresses = wiring(), _list_addresses()
    problem = app.server_kind.try_client_secret(app.settings, app.access, secret, addresses)
    return {TRY_CLIENT_SECRET: problem}


def _report_missing_endpoint(_: object) -> dict[str, Any]:
    """Tell ``install`` whether the running version has what ``raft.checksums`` requires."""
    from quorumshift.usecases.backups.backup_test import find_missing_endpoint

    app = wiring()
    tester, cluster = app.restore_tester, app.observer.observe(deployment=None)
    return {MISSING_ENDPOINT: find_missing_endpoint(tester, cluster) if tester else ""}


def _list_addresses() -> list[str]:
    return [task.address for task in wiring().service.roster(None).tasks]


def _report_revisions_in_use(_: object) -> dict[str, Any]:
    """Tell a stack update which revisions must stay able to start."""
    from quorumshift.updates.inspection import list_revisions_in_use

    return {REVISIONS_IN_USE: list_revisions_in_use(wiring().service, wiring().definitions)}


def _try_health_check(request: dict[str, Any]) -> dict[str, Any]:
    """Send a stack update's new health check to every task."""
    from quorumshift.adapters.http_probe import HttpProbe
    from quorumshift.updates.inspection import try_health_check
    from quorumshift.updates.model import HealthCheck

    check = from_json(HealthCheck, request)
    return {TRY_HEALTH_CHECK: try_health_check(check, wiring().service, HttpProbe())}


QUERIES: Mapping[str, Query] = {
    VARIABLES: _report_variables,
    LAUNCHERS: _report_launchers,
    MISSING_ENDPOINT: _report_missing_endpoint,
    TRY_CLIENT_SECRET: _try_client_secret,
    REVISIONS_IN_USE: _report_revisions_in_use,
    TRY_HEALTH_CHECK: _try_health_check,
}
"""The function's other jobs, by event key. Other releases send these keys, so they can't change."""
