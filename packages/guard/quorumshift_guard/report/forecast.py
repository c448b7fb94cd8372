"""The ``Forecaster`` for a guard.

In a ``RevisionChoice``, ``base`` is the revision to deploy or copy.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.functions import find_aws_error_code
from quorumshift.domain.cluster.degraded import is_degraded
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.errors import DeploymentRefused, InvalidRequest, ObservationFailed
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.domain.text import and_list
from quorumshift.report.model.forecast import (
    DeploymentForecast,
    PlanPreview,
    PlanQuery,
    RollingPlan,
    UnguardedPlan,
    summarize_replacement_order,
)
from quorumshift.report.model.nodes import get_stable_names
from quorumshift.report.model.phrases import format_wait
from quorumshift.report.model.progress import Progress
from quorumshift.report.read.execution import ExecutionData
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.nodes import RELEASED_REASON, build_node_rows
from quorumshift.report.read.progress import read_progress
from quorumshift_guard.decisions.availability import can_deploy_while_unhealthy
from quorumshift_guard.decisions.requests import is_rollback_request
from quorumshift_guard.decisions.revisions import (
    edits_first_service,
    find_rollback_versions,
    list_services_to_roll_back,
)
from quorumshift_guard.decisions.rules import GATES
from quorumshift_guard.model.services import primary_revisions
from quorumshift_guard.other_nodes import OtherNodes
from quorumshift_guard.report.access import get_deployments, get_reader
from quorumshift_guard.report.fleet import (
    add_service_details,
    build_guard_inputs,
    estimate_deployment_time,
    observe_fleet,
    predict_deployment,
)

if TYPE_CHECKING:
    from quorumshift.domain.request.preview import Preview
    from quorumshift.domain.request.request import Request
    from quorumshift.usecases.deployment.revisions import RevisionChoice


FOLLOWS_OTHER_TOOLS: bool = True
REFUSES_MISSING_ALARMS: bool = False


def read_plan(service: LiveService, query: PlanQuery) -> RollingPlan | UnguardedPlan:
    if service.settings.observe_only:
        service.warn(
            f"{NOT_GUARDED} This plan shows what the guard would do if you turned off "
            "deployment.observe_only."
        )
    if query.goal:
        raise InvalidRequest("--goal applies only to blue/green deployments; remove this option")
    if query.observation_file:
        raise InvalidRequest(
            "--observation applies only to blue/green deployments, because the file lacks "
            "the ECS service data that a rolling plan needs; remove this option"
        )
    with readable_errors(service.names):
        if query.accepts_unguarded and not _is_installed(service):
            return _read_unguarded_plan(service)
        if why := query.why_no_guard():
            raise ObservationFailed(why)
        return _read_installed_plan(service, query.deployment)


def _is_installed(service: LiveService) -> bool:
    """Return whether the guard's Lambda function exists, even if invoking it fails."""
    try:
        service.observe_at_once.observe(None)
    except ObservationFailed as failure:
        return find_aws_error_code(failure) != "ResourceNotFoundException"
    return True


def _read_installed_plan(service: LiveService, requested: str | None) -> RollingPlan:
    """Plan the rest of the active deployment, or else a new deployment of every service."""
    hold = service.find_hold()
    state = observe_fleet(service)
    active = service.wiring.deployments.describe(state.busy) if state.busy else None
    # A rollback is shown under the ID of the deployment that it undoes.
    deployment = (active.undoes or active.id) if active else None
    if requested not in (None, deployment):
        current_state = (
            f"the current deployment is {deployment}" if deployment else "no deployment is running"
        )
        raise InvalidRequest(f"--deployment: {requested} is not in progress; {current_state}")
    services_to_deploy = () if active else service.settings.ecs_services
    plan_preview = replace(
        predict_deployment(service, state, services_to_deploy, bakes=not active),
        deployment=deployment,
        stopped=bool(hold or (active and active.undoes)),
        irreversible=(active or service.configuration.deployment).irreversible,
    )
    execution = service.wiring.executions.latest() if active else None
    if execution and execution.running:
        # Only the execution knows whether it's waiting for a bake, an approval or the like.
        data = ExecutionData.read(service.wiring.executions.read_position(execution.id).document)
        plan_preview = _apply_active_gate(plan_preview, read_progress(data))
    duration_text = ""
    if plan_preview.safe and not active:
        estimate = estimate_deployment_time(service)
        plan_preview = replace(plan_preview, minutes=estimate.minutes)
        duration_text = estimate.text
    rows = build_node_rows(
        plan_preview.observation, plan_preview.policy, deploying=True, why_released=RELEASED_REASON
    )
    rows = add_service_details(service, state.services, rows)
    return RollingPlan(plan_preview, rows, hold is not None, duration_text)


def _apply_active_gate(preview: PlanPreview, progress: Progress) -> PlanPreview:
    """Change a safe preview to "wait" if the execution's latest poll was blocked by a slow gate.

    A *slow* gate lasts minutes or more: a bake, a pause, an approval, a freeze or a snapshot. The
    simulation can't see those waits, so they come from the execution's ``progress``. An unsafe
    preview is blocked already, and keeps its own reason.
    """
    slow_gates = [rule for rule, gate in GATES.items() if gate.is_slow]
    if not preview.safe or progress.rule not in slow_gates:
        return preview
    reason = format_wait(progress.waits_for, progress.rule)
    waiting = replace(preview.plan, decision=PlanDecision.WAIT, step=None, reason=reason)
    # A gate blocks all nodes, so show it as the rule for every node that is due.
    due = tuple(replace(node, rule=progress.rule) for node in preview.due)
    return replace(preview, plan=waiting, due=due)


def _read_unguarded_plan(service: LiveService) -> UnguardedPlan:
    """No Lambda function can reach the nodes yet, so this uses only ECS and isn't a real plan. With
    JSON output, which scripts use, a missing guard is therefore an error."""
    settings, reader = service.settings, get_reader(service)
    guarded = _describe_guard_behaviour(
        settings.node_bake_seconds, rolls_back=bool(settings.roll_back_others)
    )
    return UnguardedPlan(
        reader.unguarded(), guarded, reader.risks(), estimate_deployment_time(service).text
    )


def _describe_guard_behaviour(bake_seconds: int, *, rolls_back: bool) -> str:
    """Describe in general terms what the guard does during a deployment."""
    bake = (
        f" The first new node must stay healthy for {bake_seconds} s before the next is replaced."
    )
    return (
        "Every voter is locked, so ECS cannot stop it. The guard unlocks one node at a time, "
        f"when all the others are healthy.{bake if bake_seconds else ''} A bad version is "
        f"{'rolled back' if rolls_back else 'held'}."
    )


def find_previous_revision(service: LiveService) -> str:
    return get_reader(service).previous()


def is_repair(service: LiveService, request: Request) -> bool:
    return get_reader(service).is_repair(request)


def excuse_degraded_alarms(
    service: LiveService, *, is_deploying: bool
) -> tuple[list[str], list[str]]:
    return [], []


def forecast_deployment(service: LiveService, request: Request) -> DeploymentForecast:
    """An unhealthy cluster doesn't always cause a refusal. The guard can accept a fix during an
    outage or an unlock, and a failed node may be the very reason for a rollback."""
    state = observe_fleet(service)
    if state.busy:
        return DeploymentForecast(busy=state.busy)
    verdict = service.verdict(state.cluster)
    rows = build_node_rows(state.cluster, service.wiring.policy, deploying=False)
    names = get_stable_names(add_service_details(service, state.services, rows))
    reason = replace_addresses_with_names(verdict.sentence, names)
    is_unhealthy = verdict.decision is not Decision.PROCEED
    if is_unhealthy and can_deploy_while_unhealthy(
        *build_guard_inputs(service, state.cluster, state.services)
    ):
        return DeploymentForecast(
            waits=[
                "the cluster is unhealthy (check `quorumshift status` for any manual steps): "
                f"{reason}"
            ]
        )
    # `unsupported` lists problems that keep the guard from making or checking any change.
    has_failed_nodes = is_degraded(state.cluster, service.settings.policy)
    if (has_failed_nodes and request.allow_degraded) or (
        is_unhealthy and is_repair(service, request) and not state.cluster.unsupported
    ):
        return DeploymentForecast(waits=[f"an unhealthy node will be replaced first: {reason}"])
    if has_failed_nodes:
        reason += " To deploy a fix anyway, add --allow-degraded."
    if verdict.decision is Decision.ABORT:
        return DeploymentForecast(refusals=[reason])
    if verdict.decision is Decision.WAIT:
        return DeploymentForecast(
            waits=[f"the deployment will wait for the cluster to settle: {reason}"]
        )
    bakes = not request.skip_bake  # a bake moves the leadership, so it changes the plan
    plan_preview = predict_deployment(
        service, state, _list_services_to_deploy(service, request), bakes=bakes
    )
    if not plan_preview.safe:
        return DeploymentForecast(
            refusals=[f"some nodes cannot be replaced safely: {plan_preview.plan.sentence}"]
        )
    return DeploymentForecast(
        f"{summarize_replacement_order(plan_preview)}; `quorumshift plan` shows each step"
    )


def prepare_verification(
    service: LiveService, request: Request, file: Mapping[str, Any] | None
) -> Request | None:
    """The exemptions are those of ``packages/guard/quorumshift_guard/tasks/verify_raft.py``."""
    deployments = get_deployments(service)
    if file:
        first = deployments.fleet.read_services_with_tasks()[:1]
        if reasons := deployments.list_unmet_requirements(
            first, primary_revisions(first), file=file
        ):
            raise DeploymentRefused(reasons[0])
    state = observe_fleet(service)
    is_exempt = (
        can_deploy_while_unhealthy(*build_guard_inputs(service, state.cluster, state.services))
        or is_repair(service, request)
        or (request.allow_degraded and is_degraded(state.cluster, service.wiring.policy))
    )
    return None if is_exempt else replace(request, allow_degraded=False)


def _list_services_to_deploy(service: LiveService, request: Request) -> Sequence[str]:
    """Return the names of the ECS services that the request deploys.

    That's all of them, except that a rollback skips those that already run its target version.
    """
    if not is_rollback_request(request):
        return service.settings.ecs_services
    deployments = get_deployments(service)
    services = deployments.fleet.read_services_with_tasks()
    requested_revision = str(request.task_definition)
    revision = (
        find_previous_revision(service)
        if requested_revision == PREVIOUS
        else service.wiring.definitions.resolve(requested_revision)
    )
    state = deployments.read_full_state(services)
    return list_services_to_roll_back(
        services, find_rollback_versions(state, services, request, revision)
    )


def complete_preview(
    service: LiveService,
    preview: Preview,
    request: Request,
    choice: RevisionChoice,
    file: Mapping[str, Any] | None,
) -> Preview:
    """Add the guard's refusals to a preview, and the effect on the ECS services after the first.

    A task definition ``file`` is checked for refusals only by a dry run, or once it's registered.
    """
    refusals = [] if file else get_reader(service).refusals(request, choice.base, choice.image)
    effect_on_others = get_reader(service).describe_other_services(
        request, choice.base, same=preview.after == preview.before
    )
    preview = replace(preview, refusals=(*preview.refusals, *refusals), others=effect_on_others)
    return (
        _check_other_services(service, preview, request, choice, file)
        if effect_on_others
        else preview
    )


def _check_other_services(
    service: LiveService,
    preview: Preview,
    request: Request,
    choice: RevisionChoice,
    file: Mapping[str, Any] | None,
) -> Preview:
    """Add the warnings or the refusal that a new task definition causes for the other services.

    A request names only the first ECS service's task definition, so the others may lack its
    edits unless ``--every-node`` copies them.
    """
    services = get_deployments(service).fleet.read_services_with_tasks()
    state = get_deployments(service).read_full_state(services)
    if not (file or edits_first_service(state, services, request, choice.base)):
        return preview
    contents = file or service.wiring.definitions.contents(choice.base, choice.image)
    new_definition = {key: value for key, value in contents.items() if key != "tags"}
    others = OtherNodes(get_deployments(service).definitions, state, services, new_definition)
    if request.every_node:
        names = and_list([service.name for service in services[1:]])
        preview = replace(preview, others=f"the same image and changes will be applied to {names}")
    try:
        warnings = others.list_warnings(every_node=bool(request.every_node))
    except DeploymentRefused as error:
        return replace(preview, refusals=(*preview.refusals, str(error)))
    return replace(preview, warnings=(*preview.warnings, *warnings))
