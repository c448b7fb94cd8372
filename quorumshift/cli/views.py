"""The parts of the commands that differ between engines.

``Views`` implements them for blue/green. ``Engine.views`` can name another module, whose ``VIEWS``
is a subclass. Methods that do nothing here exist for the guard's subclasses to override.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.service import Cluster, Service
from quorumshift.domain.cluster.degraded import (
    accepts_full_database,
    excuse_full_database,
    has_members,
    is_degraded,
    suggest_override,
)
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.domain.serialization import to_json
from quorumshift.report.wrapping import get_page_width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.policy import Policy
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.logged_action import LoggedAction
    from quorumshift.domain.reconciler.gaps import ProtectionGap
    from quorumshift.domain.request.preview import Preview
    from quorumshift.domain.snapshots.retention import SavedSnapshot
    from quorumshift.guard.command_ports import Hold
    from quorumshift.report.forecast import Change, PlanPreview
    from quorumshift.report.nodes import NodeRow
    from quorumshift.usecases.revisions import RevisionChoice

Tasks = Mapping[str, Collection[str]]
"""The tasks of each ECS service, by service name."""
_EMPTY_START_WARNING = (
    "no Raft member responds, so this deployment starts only if no task has data. It then ignores "
    "all alarms and sends no test requests. The new tasks stay empty until you run "
    "`quorumshift recover`"
)
_FULL_DATABASE_WARNING = (
    "the database is full (NOSPACE). Writes will still fail after this deployment, until you "
    "disarm the alarm"
)


@dataclass(frozen=True, slots=True)
class DeploymentForecast:
    """What would happen to the cluster if a deployment started now.

    ``summary``: how the votes would move.
    ``refusals``: why the deployment would be refused.
    ``waits``: notes for the preview, mostly on what the deployment would wait for.
    ``busy``: the ID of another deployment that has just started. The other fields are then empty.
    ``may_start_empty``: no member responds, so the deployment starts only if no task has data.
    """

    summary: str = ""
    refusals: Sequence[str] = ()
    waits: Sequence[str] = ()
    busy: str = ""
    warnings: Sequence[str] = ()
    may_start_empty: bool = False


class Views:
    """Reads and formats the engine-specific information about one service."""

    def __init__(self, service: Service) -> None:
        self.service = service

    def log_override(self, command: str, target: str, operator: str, reason: str) -> None:
        """Log that an operator overrode the guard's rules. Blue/green has no such log."""

    def list_actions(self, limit: int) -> Sequence[LoggedAction]:
        """Return a guard's latest actions, newest first. Blue/green raises ``InvalidRequest``."""
        raise InvalidRequest(
            '--actions requires the "rolling" engine. To see the steps of a blue/green '
            "deployment, run `quorumshift report`"
        )

    def list_snapshots(self) -> Sequence[SavedSnapshot] | None:
        """Return the snapshots that ``recover`` can choose from, newest first, or ``None``."""
        if not self.service.configuration.raft.snapshot_days:
            return None
        from quorumshift.cli.backups import fetch_snapshots

        return fetch_snapshots(self.service)

    def find_hold(self) -> Hold | None:
        """Return the held deployment, if any. Only a guard holds deployments."""
        return None

    def find_hung_node(
        self, choose_task: Callable[[ClusterObservation, Tasks], str | None]
    ) -> Node | None:
        """Return the chosen task's node if it's hung and can be stopped at once (guard only)."""
        return None

    def describe_serving(self, healthy: Collection[str] | None) -> tuple[str, str]:
        """Return the live revision's ARN, and a sentence about where the traffic goes.

        ``healthy`` has the tasks of the healthy nodes, if known. Only the guard uses it.
        """
        return self.service.definitions.live(), self.service.traffic_meter.describe()

    def build_node_rows(
        self, observation: ClusterObservation, policy: Policy, *, deploying: bool
    ) -> tuple[tuple[NodeRow, ...], str]:
        """Return a table row for each node, and the line that counts the tasks."""
        from quorumshift.report.nodes import build_node_rows, format_task_counts

        return build_node_rows(observation, policy, deploying=deploying), format_task_counts(
            observation
        )

    def read_node_names(self, observation: ClusterObservation) -> dict[str, str]:
        """Return the nodes' stable display names by address. Blue/green nodes have none."""
        return {}

    def describe_health(
        self, observation: ClusterObservation, gaps: Sequence[ProtectionGap]
    ) -> dict[str, Any]:
        """Return the ``gaps`` key of ``status``: the problems that leave the quorum unprotected.

        A subclass may add keys, such as ``next`` to replace the default advice.
        """
        return {"gaps": to_json(gaps)}

    def recommend_repair(self, observation: ClusterObservation) -> str:
        """Return the advice for an unhealthy cluster between deployments, if there is any."""
        from quorumshift.domain.reconciler.repair import recommend_hotfix, recommend_repair

        dialect, policy = self.service.dialect, self.service.policy
        return recommend_repair(observation, dialect, policy) or recommend_hotfix(
            observation, policy, self.follows_restore
        )

    def follows_restore(self) -> bool:
        """Return whether a restore stopped the last task that has stopped, as far as ECS says."""
        from quorumshift.adapters.aws.account import readable_errors
        from quorumshift.adapters.aws.ecs.service import list_tasks
        from quorumshift.domain.recovery.overwrite import STOPPED_BY_RECOVER

        names = self.service.names
        try:
            with readable_errors(names):
                ecs = self.service.client("ecs")
                (tasks,) = list_tasks(ecs, names.cluster, [names.service], with_locks=False)
        except ObservationFailed:
            return False
        stopped = (task for task in tasks.stopped if task.get("stoppingAt"))
        last = max(stopped, key=lambda task: task["stoppingAt"], default=None)
        return last is not None and last.get("stoppedReason", "").startswith(STOPPED_BY_RECOVER)

    def check_traffic(self, observation: ClusterObservation) -> tuple[ProtectionGap | None, str]:
        """Return the routing problem between deployments, if any, or why it couldn't be checked."""
        from quorumshift.adapters.aws.account import readable_errors

        try:
            with readable_errors(self.service.names):
                return self.service.routing_check.find_problem(observation), ""
        except ObservationFailed as error:
            return None, f"traffic was not checked: {error}"

    def diagnose(self, observation: ClusterObservation) -> dict[str, Any]:
        """Return the optional keys of ``status`` that describe problems between deployments."""
        problem, check_error = self.check_traffic(observation)
        fields = {
            "misrouted": to_json(problem),
            "trafficUnchecked": check_error,
            "repair": self.recommend_repair(observation),
        }
        return {key: value for key, value in fields.items() if value}

    def complete_status(
        self, status: dict[str, Any], nodes: tuple[NodeRow, ...], hold: Hold | None
    ) -> tuple[dict[str, Any], tuple[NodeRow, ...]]:
        """Return the ``status`` document and its node rows, with this engine's details added."""
        if not self.service.configuration.raft.snapshot_days:
            return status, nodes
        from quorumshift.cli.backups import read_snapshot_status

        return {**status, "snapshots": to_json(read_snapshot_status(self.service))}, nodes

    def render_plan(self, options: argparse.Namespace) -> tuple[str, bool | None]:
        """Return the output of ``plan``, and whether the plan is safe (``None`` if there is
        none)."""
        from quorumshift.report.plan import format_handover_plan, format_plan_json

        plan_preview = _build_plan_preview(options, self.service)
        text = (
            format_plan_json(plan_preview)
            if options.output == "json"
            else format_handover_plan(plan_preview, get_page_width())
        )
        return text, plan_preview.safe

    def why_refused(self, command: str) -> str:
        """Return why this command isn't allowed for the service, or an empty string if it is."""
        return ""

    def find_previous_revision(self) -> str:
        """Return the ARN of the revision that ``rollback`` deploys. Raises ``InvalidRequest``."""
        return self.service.definitions.resolve(PREVIOUS)

    def is_repair(self, request: Request) -> bool:
        """Return whether the request may deploy despite an unhealthy cluster or firing alarms."""
        return False

    def forecast_deployment(self, request: Request) -> DeploymentForecast:
        """Predict whether a deployment would start now, wait or be refused, and summarise its
        handover."""
        from quorumshift.domain.handover.steps import PlanDecision
        from quorumshift.report.forecast import preview_handover
        from quorumshift.report.plan import summarize_handover

        cluster = Cluster(self.service)
        state = cluster.look(None)  # not for a specific deployment
        if state.busy:
            return DeploymentForecast(busy=state.busy)
        observation, warnings = state.cluster, []
        if request.allow_degraded and observation.desired and not has_members(observation):
            return DeploymentForecast(warnings=[_EMPTY_START_WARNING], may_start_empty=True)
        if request.allow_degraded and accepts_full_database(observation):
            observation, warnings = excuse_full_database(observation), [_FULL_DATABASE_WARNING]
        verdict = cluster.verdict(observation)
        reason = suggest_override(verdict.sentence, observation, cluster.policy)
        refusals = [reason] if verdict.decision is Decision.ABORT else []
        waits = (
            [f"the deployment will wait for the cluster to settle: {reason}"]
            if verdict.decision is Decision.WAIT
            else []
        )
        if request.allow_degraded and is_degraded(observation, cluster.policy):
            evidence = verdict.evidence
            refusals = []
            waits = [
                f"the cluster is degraded (healthy voters: {len(evidence.healthy)}, needed for a "
                f"quorum: {evidence.quorum})"
            ]
        plan_preview = preview_handover(observation, Colour.GREEN, cluster.dialect, cluster.policy)
        if plan_preview.plan.decision is PlanDecision.BLOCKED and not refusals:
            refusals.append(f"the vote handover is blocked: {plan_preview.plan.sentence}")
        summary = f"{summarize_handover(plan_preview)}; `quorumshift plan` shows each step"
        # The path's first row is the present, so a path of one row has no steps to summarise.
        forecast = DeploymentForecast(
            summary if len(plan_preview.plan.path) > 1 else "", refusals, waits, warnings=warnings
        )
        return self._add_advice(forecast, observation)

    def _add_advice(
        self, forecast: DeploymentForecast, observation: ClusterObservation
    ) -> DeploymentForecast:
        """Add routing warnings and repair advice to the forecast.

        This never adds a refusal, because the deployment may be the fix for an outage.
        """
        from quorumshift.domain.reconciler.repair import recommend_repair

        problem, check_error = self.check_traffic(observation)
        refusals = list(forecast.refusals)
        notes = list(forecast.waits)
        warnings = list(forecast.warnings)
        if problem:
            warnings.append(f"{problem.cause}. Before you deploy, {problem.fix}")
        if check_error:
            notes.append(check_error)
        repair = recommend_repair(observation, self.service.dialect, self.service.policy)
        if repair and refusals:
            refusals[-1] += f" Next: {repair}"
        elif repair and forecast.waits:
            notes.append(repair)
        return replace(forecast, refusals=refusals, waits=notes, warnings=warnings)

    def complete_preview(
        self,
        preview: Preview,
        request: Request,
        choice: RevisionChoice,
        *,
        file: Mapping[str, Any] | None,
    ) -> Preview:
        """Add the engine's details to a preview: here, the traffic shifts and the termination wait.

        ``file`` is the task definition that has yet to be registered, if any.
        """
        traffic_plan = self.service.blue_green.traffic_plan(self.service.context)
        steps = traffic_plan.steps(preview.config)
        return replace(preview, steps=steps, termination_minutes=traffic_plan.termination_minutes())

    def render_preview(self, preview: Preview) -> str:
        from quorumshift.report.pages import format_preview_page

        return format_preview_page(preview)

    def why_uninstall_must_wait(self) -> str:
        """Return why the stacks can't be removed yet, or an empty string if they can."""
        return ""


VIEWS = Views


class BadObservation(Exception):
    """The given file is not an observation."""


def _build_plan_preview(options: argparse.Namespace, service: Service) -> PlanPreview:
    """Plan the handover for the live cluster, or for the file in ``--observation``."""
    from quorumshift.registry import server_kind
    from quorumshift.report.forecast import preview_handover
    from quorumshift.usecases.handover import excuse_accepted_alarms

    raft = service.configuration.raft
    irreversible = service.configuration.deployment.irreversible
    if options.observation:
        deployment, state = None, _read_observation_file(options.observation)
    else:
        deployment, state = _observe_live_cluster(options, service)
        if deployment:
            irreversible = service.deployments.describe(deployment).irreversible
    state = excuse_accepted_alarms(state)
    goal = Colour(options.goal) if options.goal else state.goal
    plan_preview = preview_handover(
        state.cluster, goal, server_kind(raft.dialect).capabilities(raft.without), raft.policy
    )
    # `imagined` has the green tasks that the plan assumes, because they don't exist yet.
    is_next_deployment = (
        plan_preview.imagined and plan_preview.safe and not (deployment or state.busy)
    )
    return replace(
        plan_preview,
        deployment=deployment,
        stopped=state.stopped,
        irreversible=irreversible,
        bake_minutes=service.configuration.deployment.bake_minutes,
        busy=state.busy,
        changes=_list_planned_changes(plan_preview, service) if is_next_deployment else (),
    )


def _list_planned_changes(plan_preview: PlanPreview, service: Service) -> tuple[Change, ...]:
    """List the mutating AWS and Raft calls that the next deployment would make."""
    from quorumshift.report.forecast import list_deployment_changes

    configuration = service.configuration
    return list_deployment_changes(
        plan_preview.plan.path,
        service.blue_green,
        has_build=bool(configuration.build_project),
        saves_snapshots=bool(configuration.raft.snapshot_days),
        has_lambda_checks=any(check.function for check in configuration.checks),
        runs_commands=configuration.has_command_steps,
    )


def _read_observation_file(path: str) -> ClusterState:
    from quorumshift.domain.cluster.state import parse_cluster_state
    from quorumshift.files import BadFile, read_json

    try:
        return parse_cluster_state(read_json(path))
    except (BadFile, ValueError) as error:
        source = "standard input" if path == "-" else path
        problem = error.located if isinstance(error, BadFile) else error
        raise BadObservation(f"{source}: not a valid observation: {problem}") from None


def _observe_live_cluster(
    options: argparse.Namespace, service: Service
) -> tuple[str | None, ClusterState]:
    """Return the ID of the requested or running deployment, if any, and the cluster's state."""
    observer = service.observe
    deployment = options.deployment or observer.under_way()
    state = observer.observe(deployment)
    if state.busy:  # a deployment started after we queried the engine
        return state.busy, observer.observe(state.busy)
    return deployment, state
