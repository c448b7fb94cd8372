"""Implements ``Views`` for a guarded cluster: ``status``, ``plan`` and the deployment preview.

A *gap* is a problem that leaves the quorum unprotected. In the ``status`` document, ``next`` is the
advice for the operator, and ``nextCommand`` is the command that follows that advice.
"""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.functions import error_code
from quorumshift.cli.backups import snapshot_status, snapshots_of
from quorumshift.cli.guard_fleet import (
    as_the_guard_sees,
    estimate_for,
    gap_of_table,
    observe_fleet,
    predict,
    reader_of,
    with_services,
)
from quorumshift.cli.service import Cluster, Service
from quorumshift.cli.views import Order, Tasks, Views
from quorumshift.domain.cluster.health import Decision
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.errors import (
    DeploymentRefused,
    InvalidRequest,
    MissingResource,
    ObservationFailed,
)
from quorumshift.domain.messages.failure import RISK_OF_HOLDS
from quorumshift.domain.recovery.gaps import QUORUM_LOST
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.domain.rules import Rule
from quorumshift.domain.serialization import get_mapping, to_json
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.advice import READ_LOGS, next_step, with_advice
from quorumshift.guard.decisions.availability import takes_a_fix
from quorumshift.guard.decisions.change.comparison import left_behind
from quorumshift.guard.decisions.current_deployment import find_held_record
from quorumshift.guard.decisions.gaps import gaps_of_growth
from quorumshift.guard.decisions.outage import lacks_quorum
from quorumshift.guard.decisions.problem_nodes import find_hung_nodes
from quorumshift.guard.decisions.requests import goes_back
from quorumshift.guard.decisions.revisions import changing, edits_first_service, versions_beside
from quorumshift.guard.model.actions import Overrule
from quorumshift.guard.other_nodes import OtherNodes
from quorumshift.report import guard_plan as plan
from quorumshift.report.guard_view import MARK
from quorumshift.report.nodes import NodeRow, count_line, node_rows
from quorumshift.report.pages import preview_page
from quorumshift.report.plan import as_json
from quorumshift.report.status_summary import advice_to_follow
from quorumshift.report.wrapping import width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation, Node
    from quorumshift.domain.cluster.policy import Policy
    from quorumshift.domain.logged_action import LoggedAction
    from quorumshift.domain.recovery.gaps import ProtectionGap
    from quorumshift.domain.recovery.quorum_recovery import SavedSnapshot
    from quorumshift.domain.request.preview import Preview
    from quorumshift.domain.request.request import Request
    from quorumshift.guard.deployments import RollingDeployments
    from quorumshift.guard.model.services import ServiceTasks
    from quorumshift.guard.model.unlocking import Unlock
    from quorumshift.ports.deployments import Hold, NodeByNode
    from quorumshift.usecases.revisions import Choice


class GuardViews(Views):
    rolls_back_as_served = True  # a rollback also restores the sidecars and the other services

    @property
    def _reader(self) -> NodeByNode:
        return reader_of(self.service)

    @property
    def _deployments(self) -> RollingDeployments:
        return cast("RollingDeployments", self.service.deployments)

    def log_overruling(self, how: str, about: str, by: str, why: str) -> None:
        """Log that an operator used ``command`` to override the guard for a node or deployment."""
        self._deployments.asked_by(by).executor.execute(Overrule(how, node=about, why=why))

    def actions(self, most: int) -> Sequence[LoggedAction]:
        return self._deployments.executor.log.newest(most)

    def snapshots(self) -> Sequence[SavedSnapshot] | None:
        return snapshots_of(self.service) if self.service.configuration.raft.snapshot_days else None

    def hold(self) -> Hold | None:
        return self._reader.hold()

    def hung(self, pick: Callable[[ClusterObservation, Tasks], str | None]) -> Node | None:
        """Return the chosen task's node if it's hung and can be stopped at once.

        No node is hung if all of them respond and report a leader.
        """
        state = observe_fleet(self.service)
        if all(node.report and node.report.leader for node in state.seen.nodes):
            return None
        hung_nodes = find_hung_nodes(*as_the_guard_sees(self.service, state.seen, state.services))
        return next(
            (node for node in hung_nodes if node.task == pick(state.seen, state.tasks)), None
        )

    def serving(self, healthy: Collection[str] | None) -> tuple[str, str]:
        """Return the live revision's ARN, and a sentence about what is serving."""
        return self._reader.serving(healthy)

    def nodes(
        self, seen: ClusterObservation, policy: Policy, *, deploying: bool
    ) -> tuple[tuple[NodeRow, ...], str]:
        """Return a table row for each node, and the line that counts the tasks."""
        rows = node_rows(seen, policy, deploying=deploying, why_released=plan.RELEASED)
        rows = with_services(self.service, self._reader.services(), rows)
        return rows, count_line(seen, all_serve=True)

    def names(self, seen: ClusterObservation) -> dict[str, str]:
        rows, _ = self.nodes(seen, self.service.configuration.raft.policy, deploying=False)
        return {row.address: row.stable_name for row in rows}

    def health(self, seen: ClusterObservation, gaps: Sequence[ProtectionGap]) -> dict[str, Any]:
        """Return the gaps and the advice for ``status``, and ``quorum`` if it's lost.

        Advice about the nodes comes first, then about the DynamoDB table, then about a held
        deployment.
        """
        service_tasks = self._reader.services()
        guard_observation, settings = as_the_guard_sees(self.service, seen, service_tasks)

        def fetch_fresh_advice() -> str:
            cluster = Cluster(self.service).look(None).cluster
            fresh_observation, _ = as_the_guard_sees(self.service, cluster, service_tasks)
            return next_step(fresh_observation, settings)

        advice = next_step(guard_observation, settings)
        # A lost reply or an election can distort one observation, so a third breaks any tie.
        if advice:
            second_advice = fetch_fresh_advice()
            if second_advice != advice and fetch_fresh_advice() != advice:
                advice = second_advice
        gaps = [*gaps_of_growth(guard_observation), *(with_advice(gap, advice) for gap in gaps)]
        if (gap := gap_of_table(self._deployments)) and not self._predates_table():
            gaps.append(gap)
            advice = advice or f"{gap.fix}. {gap.cause}"
        fields = super().health(seen, gaps)
        if is_quorum_lost := lacks_quorum(seen):
            fields["quorum"] = False
        if not advice and (record := find_held_record(guard_observation)):
            hold = self.hold()
            has_twins = bool(hold and hold.twins)
            command = record.suggest_hold_command(twins=has_twins) or None
            return fields | {
                "next": record.explain_hold_options(twins=has_twins),
                "nextCommand": command,
            }
        if is_quorum_lost or any(gap.code == QUORUM_LOST for gap in gaps):
            advice = advice or READ_LOGS
        return fields | ({"next": advice} if advice else {})

    def _predates_table(self) -> bool:
        """Return whether the installed guard is from a release that had no DynamoDB table."""
        release = self.service.release
        return bool(release and release.predates_table)

    @cached_property
    def _unlock(self) -> Unlock | None:
        """The operator's ``quorumshift unlock`` that is in effect, if any."""
        return self._deployments.unlock_now()

    def recommend_repair(self, seen: ClusterObservation) -> str:
        return ""  # the guard's advice comes from `describe_health`

    def check_traffic(self, seen: ClusterObservation) -> tuple[ProtectionGap | None, str]:
        return None, ""  # the guard doesn't manage a listener

    def status(
        self, found: dict[str, Any], nodes: tuple[NodeRow, ...], hold: Hold | None
    ) -> tuple[dict[str, Any], tuple[NodeRow, ...]]:
        """Add the guard's risks, snapshots and any hold, unlock or pause to the ``status``
        document.

        Also returns the node rows, which then show why each node is unlocked or waiting.
        """
        hold_risks = [] if self.service.settings.roll_back_others else [RISK_OF_HOLDS]
        risks = (*self._reader.risks(), *self._left_behind(found))
        risk = " ".join([*(f"{sentence}." for sentence in risks), *hold_risks])
        found = {**found, "hold": to_json(hold), "risk": risk, "unlock": to_json(self._unlock)}
        record = self._deployments.newest()
        found["snapshots"] = to_json(snapshot_status(self.service))
        found["paused"] = record.paused_by if record else ""
        execution = found["execution"]
        if execution and record and "nextCommand" in found and execution["deployment"] != record.id:
            del found["nextCommand"]  # another execution is already ending the hold
            found["next"] = advice_to_follow(found)
        if unblock_advice := get_mapping(execution or {}, MARK).get("unblock"):
            found.setdefault("next", unblock_advice)
        if unlock := self._unlock:
            found.setdefault("next", "when you are done, run `quorumshift resume`")
            why = "see `unlocked` above"
            nodes = tuple(
                replace(row, why_unlocked=why)
                if row.why_unlocked and unlock.covers(row.service, str(row.task))
                else row
                for row in nodes
            )
        elif found["paused"]:
            found.setdefault("next", "to continue, run `quorumshift resume`")
        if found["deployment"] and hold:
            found["deployment"] = {**found["deployment"], "waits": ""}
        if nodes:
            held_services = self._reader.services() if hold and not found["execution"] else ()
            nodes = _add_blocking_rules(nodes, found, held_services)
            found["nodes"] = to_json(nodes)
        return found, nodes

    def _left_behind(self, status: dict[str, Any]) -> list[str]:
        """Return a warning if no deployment is running, and some services missed the last image."""
        state = self._deployments.state()
        names = [] if status["deployment"] else [*left_behind(state)]
        return (
            [f"The latest image change has not been deployed to {and_list(names)}"] if names else []
        )

    def plan(self, options: argparse.Namespace) -> tuple[str, bool | None]:
        """Return the output of ``plan``, and whether the plan is safe (``None`` without a
        guard)."""
        if options.goal:
            raise InvalidRequest(
                "--goal applies only to blue/green deployments; remove this option"
            )
        if options.observation:
            raise InvalidRequest(
                "--observation applies only to blue/green deployments, because the file lacks "
                "the ECS service data that a rolling plan needs; remove this option"
            )
        with readable_errors(self.service.names):
            if options.output == "text" and not _is_installed(self.service):
                return self._before_installation(), None
            if why := self.service.why_no_guard():
                raise ObservationFailed(why)
            return self._plan(options)

    def _plan(self, options: argparse.Namespace) -> tuple[str, bool]:
        """Plan the rest of the active deployment, or else a new deployment of every service.

        Returns the plan as text or JSON, and whether it's safe.
        """
        service = self.service
        hold = self.hold()
        state = observe_fleet(service)
        active = service.deployments.describe(state.busy) if state.busy else None
        # A rollback is shown under the ID of the deployment that it undoes.
        deployment = (active.undoes or active.id) if active else None
        if options.deployment not in (None, deployment):
            current_state = (
                f"the current deployment is {deployment}"
                if deployment
                else "no deployment is running"
            )
            raise InvalidRequest(
                f"--deployment: {options.deployment} is not in progress; {current_state}"
            )
        services_to_deploy = () if active else service.settings.ecs_services
        plan_preview = replace(
            predict(service, state, services_to_deploy, bakes=not active),
            deployment=deployment,
            stopped=bool(hold or (active and active.undoes)),
            irreversible=(active or service.configuration.deployment).irreversible,
        )
        execution = service.executions.latest() if active else None
        if execution and execution.running:
            # Only the execution knows whether it's waiting for a bake, an approval or the like.
            execution_data = service.executions.place(execution.id).document
            plan_preview = plan.held_back(plan_preview, execution_data)
        duration_text = ""
        if plan_preview.safe and not active:
            estimate = estimate_for(service)
            plan_preview = replace(plan_preview, minutes=estimate.minutes)
            duration_text = estimate.text
        if options.output == "json":
            return as_json(plan_preview), plan_preview.safe
        introduction = "No deployment is in progress, so this plan is for the next one."
        if hold:
            introduction = (
                f"Deployment {deployment} is held. This is what `quorumshift resume` would do."
            )
        elif deployment:
            phase = "being rolled back" if plan_preview.stopped else "in progress"
            introduction = f"Deployment {deployment} is {phase}."
        rows = with_services(service, state.services, plan.rows_of(plan_preview))
        text = plan.as_text(plan_preview, introduction, rows, width(), duration_text)
        return text, plan_preview.safe

    def _before_installation(self) -> str:
        """Describe how a deployment would run with and without a guard, before one is installed.

        No Lambda function can reach the nodes yet, so this uses only ECS and isn't a real plan.
        With JSON output, which scripts use, a missing guard is therefore an error.
        """
        settings = self.service.settings
        reader = self._reader
        guarded = plan.guarded_text(
            settings.node_bake_seconds, rolls_back=bool(settings.roll_back_others)
        )
        sections = {"unguarded": reader.unguarded(), "guarded": guarded, "fixes": reader.risks()}
        sections["takes"] = estimate_for(self.service).text
        return plan.uninstalled_page(sections, width())

    def previous(self) -> str:
        return self._reader.previous()

    def repairs(self, request: Request) -> bool:
        """Return whether the request is a rollback, or replaces a version in which a voter failed
        after its deployment had finished."""
        return self._reader.repairs(request)

    def order(self, request: Request) -> Order:
        """Predict whether a deployment would start now, wait or be refused, and summarise its
        steps.

        An unhealthy cluster doesn't always cause a refusal. The guard can accept a fix during an
        outage or an unlock, and a failed node may be the very reason for a rollback.
        """
        service = self.service
        state = observe_fleet(service)
        if state.busy:
            return Order(busy=state.busy)
        verdict = Cluster(service).verdict(state.seen)
        reason = replace_addresses_with_names(verdict.sentence, self.names(state.seen))
        is_unhealthy = verdict.decision is not Decision.PROCEED
        if is_unhealthy and takes_a_fix(*as_the_guard_sees(service, state.seen, state.services)):
            return Order(
                waits=[
                    "the cluster is unhealthy (check `quorumshift status` for any manual steps): "
                    f"{reason}"
                ]
            )
        if is_unhealthy and self.repairs(request) and not state.seen.unsupported:
            return Order(waits=[f"an unhealthy node will be replaced first: {reason}"])
        if verdict.decision is Decision.ABORT:
            return Order(refusals=[reason])
        if verdict.decision is Decision.WAIT:
            return Order(waits=[f"the deployment will wait for the cluster to settle: {reason}"])
        bakes = not request.skip_bake  # a bake moves the leadership, so it changes the plan
        plan_preview = predict(service, state, self._deployed_by(request), bakes=bakes)
        if not plan_preview.safe:
            return Order(
                refusals=[f"some nodes cannot be replaced safely: {plan_preview.plan.sentence}"]
            )
        return Order(f"{plan.summary(plan_preview)}; `quorumshift plan` shows each step")

    def _deployed_by(self, request: Request) -> Sequence[str]:
        """Return the names of the ECS services that the request deploys.

        That's all of them, except that a rollback skips those that already run its target version.
        """
        if not goes_back(request):
            return self.service.settings.ecs_services
        deployments = self._deployments
        services = deployments.fleet.survey()
        requested_revision = str(request.task_definition)
        revision = (
            self.previous()
            if requested_revision == PREVIOUS
            else self.service.definitions.resolve(requested_revision)
        )
        state = deployments.known(services)
        return changing(services, versions_beside(state, services, request, revision))

    def preview(
        self, found: Preview, request: Request, choice: Choice, *, file: Mapping[str, Any] | None
    ) -> Preview:
        """Add the guard's refusals to a preview, and the effect on the ECS services after the
        first.

        A task definition ``file`` is checked for refusals only once it's registered.
        """
        refusals = [] if file else self._reader.refusals(request, choice.base, choice.image)
        effect_on_others = self._reader.others(
            request, choice.base, same=found.after == found.before
        )
        found = replace(found, refusals=(*found.refusals, *refusals), others=effect_on_others)
        return self._with_other_nodes(found, request, choice, file) if effect_on_others else found

    def _with_other_nodes(
        self, preview: Preview, request: Request, choice: Choice, file: Mapping[str, Any] | None
    ) -> Preview:
        """Add the warnings or the refusal that a new task definition causes for the other services.

        A request names only the first ECS service's task definition, so the others may lack its
        edits unless ``--every-node`` copies them.
        """
        services = self._deployments.fleet.survey()
        state = self._deployments.known(services)
        if not (file or edits_first_service(state, services, request, choice.base)):
            return preview
        contents = file or self.service.definitions.contents(choice.base, choice.image)
        new_definition = {key: value for key, value in contents.items() if key != "tags"}
        others = OtherNodes(self._deployments.definitions, state, services, new_definition)
        if request.every_node:
            names = and_list([service.name for service in services[1:]])
            preview = replace(
                preview, others=f"the same image and changes will be applied to {names}"
            )
        try:
            warnings = others.warnings(every_node=bool(request.every_node))
        except DeploymentRefused as error:
            return replace(preview, refusals=(*preview.refusals, str(error)))
        return replace(preview, warnings=(*preview.warnings, *warnings))

    def preview_page(self, preview: Preview) -> str:
        """Format a preview as text, with rows for the other services, node order and approvals."""
        approval_points = (point for point in PAUSES.values() if point.name in preview.approve)
        gated_steps = map(self.service.messages.after_approval, approval_points)
        rows = [
            ("others", preview.others),
            ("nodes", preview.handover or "one at a time, the leader last"),
            *(
                ("approval", f"required before {step}; run `quorumshift approve`")
                for step in gated_steps
            ),
        ]
        return preview_page(preview, rows)

    def why_needed(self) -> str:
        """Return why the guard can't be removed yet, or an empty string if it can."""
        with contextlib.suppress(MissingResource):  # the services are gone
            if self._reader.is_deploying():
                return (
                    "Nothing was removed, because a deployment is in progress or held. Without "
                    "the locks, ECS would stop the old voters immediately. Wait for the "
                    "deployment to finish, or run `quorumshift stop`."
                )
        return ""


VIEWS = GuardViews


def _is_installed(service: Service) -> bool:
    """Return whether the guard's Lambda function exists, even if invoking it fails."""
    try:
        service.observe_at_once.look(None)
    except ObservationFailed as failure:
        return error_code(failure) != "ResourceNotFoundException"
    return True


def _add_blocking_rules(
    nodes: Sequence[NodeRow], status: dict[str, Any], held_services: Sequence[ServiceTasks]
) -> tuple[NodeRow, ...]:
    """Set each row's ``waits_for`` to the guard rule that delays the node's replacement.

    The running execution's rules take precedence, then a hold on ``held_services``, and then the
    rule for nodes that are due for maintenance.
    """
    maintenance = get_mapping(status, "due")
    progress = get_mapping(get_mapping(status, "execution"), MARK)
    outdated = {task for service in held_services for task in service.outdated}
    rule_by_address = {
        node["address"]: maintenance.get("rule") for node in maintenance.get("nodes", ())
    }
    rule_by_address |= {row.address: Rule.HELD.value for row in nodes if row.task in outdated}
    rule_by_address |= {node["address"]: node["rule"] for node in progress.get("due", ())}
    return tuple(replace(row, waits_for=rule_by_address.get(row.address) or "") for row in nodes)
