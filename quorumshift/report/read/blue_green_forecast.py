"""The ``Forecaster`` for a blue/green pipeline."""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.domain.cluster.degraded import (
    accepts_full_database,
    excuse_full_database,
    has_members,
    is_degraded,
    suggest_override,
)
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.server_problems import why_old_leader_refuses
from quorumshift.domain.cluster.state import ClusterState, parse_cluster_state
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.reconciler.repair import recommend_repair
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.files import BadFile, read_json
from quorumshift.report.model.forecast import (
    DeploymentForecast,
    HandoverPlan,
    PlanPreview,
    PlanQuery,
    summarize_handover,
)
from quorumshift.report.read.deployment_calls import list_deployment_changes
from quorumshift.report.read.handover_simulation import preview_handover
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.nodes import build_node_rows, format_task_counts
from quorumshift.wiring.deployment import DeploymentWiring

if TYPE_CHECKING:
    from quorumshift.domain.request.preview import Preview
    from quorumshift.usecases.deployment.revisions import RevisionChoice

FOLLOWS_OTHER_TOOLS: bool = False
REFUSES_MISSING_ALARMS: bool = True
_EMPTY_START_WARNING = (
    "no Raft member responds, so this deployment starts only if no task has data. It then ignores "
    "all alarms and sends no test requests. The new tasks stay empty until you run "
    "`quorumshift recover`"
)
_FULL_DATABASE_WARNING = (
    "the database is full (NOSPACE). Writes will still fail after this deployment, until you "
    "disarm the alarm"
)


def read_plan(service: LiveService, query: PlanQuery) -> HandoverPlan:
    """Plan the handover for the live cluster, or for the file in ``--observation``."""
    from quorumshift.usecases.cluster.handover import excuse_accepted_alarms

    wiring, irreversible = service.wiring, service.configuration.deployment.irreversible
    if query.observation_file:
        deployment, state = None, _read_observation_file(query.observation_file)
    else:
        deployment, state = _observe_live_cluster(service, query.deployment)
        if deployment:
            irreversible = wiring.deployments.describe(deployment).irreversible
    state = excuse_accepted_alarms(state)
    goal = query.goal or state.goal
    plan_preview = preview_handover(state.cluster, goal, wiring.dialect, wiring.policy)
    # `imagined` has the green tasks that the plan assumes, because they don't exist yet.
    if plan_preview.imagined and plan_preview.safe and not (deployment or state.busy):
        path = plan_preview.plan.path
        changes = list_deployment_changes(path, wiring.blue_green, service.configuration)
        plan_preview = replace(plan_preview, changes=changes)
    plan_preview = replace(
        plan_preview,
        deployment=deployment,
        stopped=state.stopped,
        irreversible=irreversible,
        bake_minutes=service.configuration.deployment.bake_minutes,
        busy=state.busy,
    )
    return build_handover_plan(plan_preview)


def build_handover_plan(preview: PlanPreview) -> HandoverPlan:
    """Add the node table to a preview, including the green tasks that it assumes."""
    observation = preview.observation
    has_green_tasks = not preview.imagined and any(
        node.colour is Colour.GREEN for node in observation.nodes
    )
    deploying = has_green_tasks or bool(preview.deployment or preview.busy)
    rows = build_node_rows(observation, preview.policy, deploying=deploying)
    return HandoverPlan(preview, rows, format_task_counts(observation, preview.imagined))


def _read_observation_file(path: str) -> ClusterState:
    try:
        return parse_cluster_state(read_json(path))
    except (BadFile, ValueError) as error:
        source = "standard input" if path == "-" else path
        problem = error.located if isinstance(error, BadFile) else error
        raise InvalidRequest(f"{source}: not a valid observation: {problem}") from None


def _observe_live_cluster(
    service: LiveService, requested: str | None
) -> tuple[str | None, ClusterState]:
    """Return the ID of the requested or running deployment, if any, and the cluster's state."""
    deployment = requested or service.observe.under_way()
    state = service.look(deployment)
    if state.busy:  # a deployment started after we queried the engine
        return state.busy, service.look(state.busy)
    return deployment, state


def find_previous_revision(service: LiveService) -> str:
    return service.wiring.definitions.resolve(PREVIOUS)


def is_repair(service: LiveService, request: Request) -> bool:
    is_own_code = service.wiring.server_kind.is_own_code
    return is_own_code and bool(why_old_leader_refuses(service.look().cluster))


def excuse_degraded_alarms(
    service: LiveService, *, is_deploying: bool
) -> tuple[list[str], list[str]]:
    ignored = [] if is_deploying else service.wiring.job(DeploymentWiring).find_blue_alarms()
    names = f" ({', '.join(ignored)})" if ignored else ""
    return ignored, [
        f"the old nodes need only a quorum, and their target group's alarms are ignored{names}"
    ]


def forecast_deployment(service: LiveService, request: Request) -> DeploymentForecast:
    wiring, state = service.wiring, service.look()
    if state.busy:
        return DeploymentForecast(busy=state.busy)
    observation, warnings = state.cluster, []
    if _may_start_empty(request, observation):
        return DeploymentForecast(
            warnings=[_EMPTY_START_WARNING],
            may_start_empty=True,
            empty_start_shift=wiring.blue_green.all_at_once,
        )
    if request.allow_degraded and accepts_full_database(observation):
        observation, warnings = excuse_full_database(observation), [_FULL_DATABASE_WARNING]
    verdict = service.verdict(observation)
    reason = suggest_override(verdict.sentence, observation, wiring.policy)
    refusals = [reason] if verdict.decision is Decision.ABORT else []
    waits = (
        [f"the deployment will wait for the cluster to settle: {reason}"]
        if verdict.decision is Decision.WAIT
        else []
    )
    if request.allow_degraded and is_degraded(observation, wiring.policy):
        evidence = verdict.evidence
        refusals = []
        waits = [
            f"the cluster is degraded (healthy voters: {len(evidence.healthy)}, needed for a "
            f"quorum: {evidence.quorum})"
        ]
    plan_preview = preview_handover(observation, Colour.GREEN, wiring.dialect, wiring.policy)
    if plan_preview.plan.decision is PlanDecision.BLOCKED and not refusals:
        refusals.append(f"the vote handover is blocked: {plan_preview.plan.sentence}")
    summary = f"{summarize_handover(plan_preview)}; `quorumshift plan` shows each step"
    # The path's first row is the present, so a path of one row has no steps to summarise.
    forecast = DeploymentForecast(
        summary if len(plan_preview.plan.path) > 1 else "", refusals, waits, warnings=warnings
    )
    return _add_advice(service, forecast, observation)


def _may_start_empty(request: Request, observation: ClusterObservation) -> bool:
    return bool(request.allow_degraded and observation.desired and not has_members(observation))


def prepare_verification(
    service: LiveService, request: Request, file: Mapping[str, Any] | None
) -> Request | None:
    return None if _may_start_empty(request, service.look().cluster) else request


def _add_advice(
    service: LiveService, forecast: DeploymentForecast, observation: ClusterObservation
) -> DeploymentForecast:
    """Add routing warnings and repair advice to the forecast.

    This never adds a refusal, because the deployment may be the fix for an outage.
    """
    from quorumshift.report.read.blue_green import check_traffic  # `plan` may run without AWS

    problem, check_error = check_traffic(service, observation)
    refusals = list(forecast.refusals)
    notes = list(forecast.waits)
    warnings = list(forecast.warnings)
    if problem:
        warnings.append(f"{problem.cause}. Before you deploy, {problem.fix}")
    if check_error:
        notes.append(check_error)
    repair = recommend_repair(observation, service.wiring.dialect, service.wiring.policy)
    if repair and refusals:
        refusals[-1] += f" Next: {repair}"
    elif repair and forecast.waits:
        notes.append(repair)
    return replace(forecast, refusals=refusals, waits=notes, warnings=warnings)


def complete_preview(
    service: LiveService,
    preview: Preview,
    request: Request,
    choice: RevisionChoice,
    file: Mapping[str, Any] | None,
) -> Preview:
    """Add the traffic shifts and how long blue stays afterwards."""
    traffic_plan = service.wiring.blue_green.traffic_plan(service.wiring.context)
    steps = traffic_plan.steps(preview.config)
    minutes = traffic_plan.termination_minutes()
    if not (request.ignore_alarms or preview.irreversible):
        minutes += service.configuration.leader_watch_seconds // 60
    return replace(preview, steps=steps, termination_minutes=minutes)
